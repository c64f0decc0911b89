// Package spool is the storage engine: one commit log for all topics, a consume queue for each queue
// of a topic, cursors that remember how far readers are, a key index, retention and recovery.
//
// Once WaitDurable has returned nil under FlushSync, the messages before its offset survive a power
// cut, in order and with their queue offsets. No reader sees a message before that. See
// docs/STORAGE.md and docs/STORAGE-FORMATS.md.
//
// This package is a facade. It opens, runs and stops these parts, each of which owns its state and
// locks and knows only the ones listed before it:
//
//	internal/storedir       directory lock, run marker, quarantine, loss log, ballast
//	internal/checkpoint     the checkpoint file
//	internal/commitlog      append, group commit, committed offset, raw data, truncation, recovery of the log
//	internal/consumequeue   queues in both layouts, dispatch, reads, cursors, topic deletion
//	internal/keyindex       search by key
//	internal/retention      size, age and disk limits; compaction
//
// Locks are taken in this order: Spool.life, the log's append lock, retention, the checkpointer, the
// queues, the cursors.
package spool

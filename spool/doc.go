// Package spool is the storage engine: one commit log for all topics, a consume queue for each queue
// of a topic, cursors that remember how far readers are, a key index, retention and recovery.
//
// Once WaitDurable has returned nil under FlushSync, the messages before its offset survive a power
// cut, in order and with their queue offsets. No reader sees a message before that, and every reader does afterwards. See
// docs/guarantees.md and docs/contributing/formats.md.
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
// queues, the cursors. Readers of a running spool take none of them; they pin the mapped segments that they read.
//
// # Preparing segments
//
// The next segment is prepared when the active one is half full, as a new sparse file, or from the spare with its
// first 8 bytes zeroed. Appends never wait for a directory sync; a flush does. After a crash the prepared segment is
// recreated, because it may hold torn writes.
//
// Under flush: sync, zeros are written and synced ahead of the log in steps of 1 MiB, from 256 KiB to 16 MiB ahead.
// Overwriting allocated blocks needs no metadata journaling. This pauses while the log grows by more than 16 MiB/s
// and the average flush exceeds 64 KiB. A failed sync of zeros counts as a failed flush, because the kernel reports
// lost writes only once.
//
// # Retained records
//
// Retention takes these steps for the files in held/:
//
//	remove a file            no cursor needs it
//	copy the oldest segment  it is expired or its space is needed, and cursors have passed 3/4 of the first segments or 1/8 of all
//	rewrite a file           space is short and 3/4 of it is passed; or 1/4, once half of the headroom is used
//	compress either          space is short, cursors hold half of the store, and it saves a fifth (Options.CompressBacklog)
//	merge two neighbours     they total at most a quarter segment, and the later is at least half the size of the earlier
//
// If half of the headroom is used and no step applies, streams are told how much to drop.
//
// # Recovery
//
//  1. Lock the store. If abort exists, sync what the checkpoint describes, which a killed process may have left in
//     the page cache. Create abort durably.
//  2. Load the segments. Short or missing ones are padded and count as damage. A replica also recreates missing first
//     ones.
//  3. Cut the queues back to dispatched. If entries are missing or the sums differ, rebuild them.
//  4. Verify the log from 4 MiB before dispatched, or from a segment that step 2 changed, and dispatch the new
//     records.
//  5. Zero the log's end and every stale record after it, so that none reappears when the log grows. The search
//     covers the segment's allocated part, or at most 64 MiB if the last process used flush: sync.
//  6. Rewrite and sync the log after durable: after a failed flush, the page cache may differ from the disk. Under
//     flush: async the first flush does this.
//  7. Limit queues, tombstones and cursors to the log's end, and save the checkpoint unless it must wait for that
//     flush.
//
// # Raw data and truncation
//
// These serve replication. A master's spool is a leader, a slave's a follower.
//
// Raw data is whole records exactly as stored. A blank record is reduced to its 8-byte header and ends the data.
// ReadRaw returns damage as hole records. AppendRaw verifies every record before it writes any, and ends a segment
// only at a blank record.
//
// The committed offset bounds queues, cursors, the key index and every other reader, and retention deletes nothing
// after it. In a standalone store it follows the flush mode. In a leader or follower it also waits for Commit. It
// is not stored separately: a start uses the checkpoint's dispatched, and later records keep their queue offsets
// but stay hidden until the next Commit.
//
// Truncation order: flush the log and save a checkpoint; copy the tail to quarantine/; write and sync the intent in
// the checkpoint; delete the later segments; zero the rest of the segment; cut queues, cursors and index; sync the
// lower durable; save the next checkpoint; erase the intent. The intent counts only while its sequence is that of
// the newest slot, and every start until then repeats the steps after it. Truncated segments are never reused,
// because their records would be valid again. Deleted topics stay deleted.
//
// # Followers
//
// A follower builds its own queues, index and checkpoint. It never reads or writes the cursor files, and never
// removes abort, so a promotion is a start after a crash; a clean shutdown is only noted in that file. It ends a
// segment where its leader did, and punches a hole into the rest of a short one.
//
// Tombstones are applied before the records after them, in the order of a topic deletion. One may lie beyond the
// follower's end; a start moves it back there, and the leader sends it again. Apache sends none, so a queue that
// has messages and starts again at offset 0 implies one. It is placed before the queues of that topic that begin at
// 0 after the last message of all others, which are kept.
//
// Rewinding is a truncation that also undoes deletions that the leader lacks. Write order: truncate; save both
// checkpoint slots with units −1; drop the tombstones; rebuild the queues; apply the leader's tombstones. If the
// log no longer starts at 0, the follower needs a seed instead.
//
// Retention. The leader sends a description of its data: its log's start, and the first offset of each queue that
// begins in held/. The follower deletes the segments before that start, and uses the offsets as cursors for its own
// held/. Until the first description after a start it deletes nothing. Its own limits only reject appends; like
// rewritten messages, these may exceed max_bytes by half and use half of the disk's reserve.
package spool

// Package mirror copies the state files of a master's store to its slaves.
//
// On the master, a [Source] wraps the store's file system and records every change of a [state.Replicated] file.
// Each slave has a [Feed], which encodes a snapshot of those files and then the changes. On the slave,
// a [Target] applies that stream.
//
// The target repeats the master's writes, renames and syncs in their order, and installs a snapshot
// atomically. So after any prefix of the stream, and a power cut at any point of it, the slave's files are
// its previous ones, or ones that a power cut could have left on the master. The owners of the files
// already recover from that, and need no knowledge of replication. The same goes for the store's manifest, by which
// each replica notices files that it has lost.
package mirror

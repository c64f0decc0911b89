// Package state owns the files of a store other than its log: how they are saved and verified, and what a start
// does about one that is damaged, missing or out of date.
//
//   - A Spec declares each file: how replicas get it, and the policy for its loss.
//   - A File is a snapshot that is replaced atomically. It has a checksum and a generation, which counts its changes.
//   - A Journal is a file of checksummed lines. A Journaled is a File whose changes go to a journal once it is large,
//     or at any size if it is hot.
//   - A Saver decides when a state is saved: it groups changes, retries, and logs a failure once.
//   - A Store is one directory. Its manifest has the generation that each file has reached, so a start can tell a
//     deleted or restored file from a new one. It keeps each loss as a problem until an operator dismisses it.
//
// A file finds its Store through its file system; see Store.On. Without one it still has its checksum and policy,
// but a loss is only logged. A file with a binary format of its own uses a Tracker directly.
//
// To replace a file F: sync the directory if the process is new or that failed last time; write and sync F.tmp; rename
// F.bak to F.old, F to F.bak, F.tmp to F, and F.old to F.tmp; sync the directory. A start finds the old or the new
// version.
//
// To fold a journal into F: append and sync the "whole" line; replace F; rename the journal to F.journal.bak; start a
// new one with the "whole" line.
//
// A generation in the manifest is raised in place after a save, without a sync, and lowered with one before a file is
// removed, so it can be old but never too high.
package state

// Package held keeps records that have outlived their file of the log, because a cursor
// still holds them. They are copied as they are into compact files, where they are found by
// the log offset that they always had: nothing that points to them changes.
//
//	<from>-<to>-<bytes>   what is left of the log [from, to): records of so many bytes together
//
//	| entry 0 | entry 1 | … | record | record | … |     records in the order of the log
//	entry i:  0 log offset 8 | 8 position among the records 4 | 12 CRC-32 of both 4
//
// Entry i names the record that byte 4096 × i of the records belongs to. It is only a short
// cut: a damaged one is passed, and every record states its own offset.
//
// A compressed file has blocks of records in their place, and an entry for every 32 KiB of records:
//
//	<from>-<to>-<bytes>.<number of records>-<bytes of blocks>.z2
//
// In version 1 the name ends with .z, and the file has neither key filters nor columnar blocks.
//
// A file has its name only when it is whole and on disk, and is never changed. One that takes
// the place of others covers their ranges, so the names alone tell which files count.
package held

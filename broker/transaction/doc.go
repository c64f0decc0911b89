// Package transaction keeps messages back until their producer has said what becomes of them.
//
// A message of an open transaction, a half message, is stored in RMQ_SYS_TRANS_HALF_TOPIC.
// To commit stores it in its real topic, and a record in RMQ_SYS_TRANS_OP_HALF_TOPIC that
// names its place in the half topic; to roll back stores that record alone. Both are as
// Apache's broker writes them since 4.3, and so is where its group CID_RMQ_SYS_TRANS is in
// both topics, so that either broker goes on with the other's store.
//
// Those topics tell what was ever decided, not what is open. So there is a table of that
// (table.go), which makes the first decision the only one and lets a round of checks cost
// what is open. It is an index: files.go keeps it in a few bytes for each transaction, and
// what they lack, or all of it, is read from the log (recover.go).
//
// How a decision is stored, and what a power cut leaves after each step:
//
//	claim in the table          nothing: the transaction is open, its producer is asked
//	the message in its topic    the message; recovery finds that it was committed and
//	                            writes the missing op record
//	the op record               the same, decided
//	the flush; then the answer  as before, for certain
//	the table's files           the same; before, recovery reads it from the log
//
// Message and op record are one append, so only a torn write gets between them.
//
// The table's files are written only after the log's flush, so that they never know a decision that a power cut
// can undo. The log offset of a half message that is not in the table tells whether it is new or long ended. The
// lock of a round of checks comes before the table's.
package transaction

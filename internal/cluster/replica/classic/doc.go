// Package classic speaks the master/slave protocol of Apache RocketMQ's broker, in both directions.
//
// The slave connects to the master's HA port. Integers are big endian:
//
//	slave to master   report   log offset 8
//	master to slave   frame    log offset 8 | size 4 | bytes of the log
//
// The first report says where to begin, and later ones acknowledge. A frame may begin and end inside
// a record, but stays inside one segment. An empty frame is a heartbeat.
//
// The protocol has no authentication, no epochs and no state but the log. A slave therefore polls the
// master's tables over its client port, infers deleted topics, and compares its last record with the
// master's on each connection.
package classic

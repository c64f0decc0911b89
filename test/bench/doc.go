// Package bench measures Sluice beside other programs. BenchmarkSpeed (make bench-speed) measures sends and pulls
// beside the floor, and MQTT. BenchmarkWAN (make bench-wan) drains a backlog over a link with a long round trip.
// BenchmarkKafka (make bench-kafka) does so beside Kafka's producer. BenchmarkFile (make bench-file) sends a file through cuts, beside rsync.
// BenchmarkEdge (make bench-edge) measures what a trickle of readings costs a gateway.
// TestColdStore and BenchmarkColdStore (make bench-coldstore) measure the bytes a month of a site that sends only changes.
// BenchmarkSDK (make bench-sdk) compares the SDK with Apache's clients. BenchmarkReplication
// (make bench-replication) measures a synchronous pair and the catch-up of a slave. BenchmarkFailover
// (make bench-failover) measures the time until a group is writable again, and BenchmarkFalseElections
// (make bench-elections) counts elections on a saturated machine. The script run measures draining, start time and memory.
// docs/contributing/benchmark-methods.md has the methods, and docs/reference/benchmarks.md the figures.
package bench

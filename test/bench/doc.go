// Package bench measures the sluice binary beside other programs. BenchmarkWAN (make bench-wan) drains
// a backlog over a link with a long round trip. The script run measures throughput on loopback.
// docs/BENCHMARKS.md has the methods and the figures.
package bench

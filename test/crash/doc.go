// Package crash holds tests that kill the sluice binary without warning while it
// is under load, start it again on what it left behind, and demand every message
// that it had acknowledged.
//
// The tag system has a few kills of each role in each flush mode; with the
// build tag crash there is a loop of as many as asked for:
//
//	go test ./test/crash -tags system,crash -timeout 1h -run Loop -kills 200
//
// All random choices derive from -seed, which defaults to 1.
//
// A kill leaves the page cache. Other tests put the store on a disk that loses
// what was not synced, package lossyfs, and cut its power, or make its calls
// fail; others fill a small disk. Their loops are named Cuts.
//
// The failover tests do the same to master/slave pairs, delete disks and promote
// slaves. Their long run takes -failovers.
package crash

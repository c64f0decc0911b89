// Package simulation tests automatic fail-over. Its tests run the real replicas, spools, electors and Raft
// under virtual time, on an in-memory network and in-memory disks, with faults that a seed chooses.
//
//	go test ./internal/cluster/replica/simulation -seeds 10000 -timeout 2h
//	go test ./internal/cluster/replica/simulation -first-seed 17 -seeds 1 -count 50
//	go test ./internal/cluster/replica/simulation -tags mutation -run Mutations
//
// A seed fixes the layout and the schedule of faults, but neither the scheduling of goroutines nor Raft's
// random timeouts. A failure may therefore take several runs to recur.
package simulation

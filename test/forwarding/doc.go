// Package forwarding holds the two tests that every driver must pass. The contract suite strikes a driver with
// one fault at a time, and requires what its forward.Caps declare.
//
// In the model test, a seed selects a sequence of sends, faults
// and operator actions. The test applies it to a sidecar and its upstreams in virtual time, and then
// checks the forwarding invariant against what the upstreams have stored:
//
//   - Every acknowledged message is upstream, filtered, a dead letter or in a gap record.
//   - It arrives once and in key order, or the status reports a range that contains it.
//   - Possible loss fails the status check until it is repaired or dismissed.
//   - No loss is reported unless a step can have caused one.
//   - A reachable upstream gets progress.
//   - No valid message becomes a dead letter. One that the server always refuses does, once a later one gets through.
//   - A server that refuses everything gets few requests.
//
// The test uses only the configuration, the inputs and the control routes. A seed fixes the steps, but
// not the scheduling of goroutines, so a failure may need -count to recur.
//
//	go test ./test/forwarding -run Model -first-seed 5000 -seeds 200
//	go test ./test/forwarding -run Model/sluice -first-seed 17 -seeds 1 -without rename,outage -log -v
package forwarding

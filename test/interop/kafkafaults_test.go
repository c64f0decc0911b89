//go:build interop

package interop

import (
	"errors"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/sluicemq/sluice/sidecar/status"
	"github.com/sluicemq/sluice/upstream/forward"
)

// transactionSteps are the points at which a transaction is interrupted.
var transactionSteps = []struct {
	api      kafkaAPI
	response bool
}{{kafkaProduce, false}, {kafkaProduce, true}, {kafkaEndTxn, false}, {kafkaEndTxn, true}}

// awaitCommit waits until the sidecar has committed a transaction, so that the next fault finds it at work.
func (e *kafkaEdge) awaitCommit(t *testing.T) {
	t.Helper()
	stored := e.await(t, "the status", func(*status.Report) bool { return true }).Upstreams[0].Sender.Stored
	e.await(t, "a commit", func(r *status.Report) bool { return r.Upstreams[0].Sender.Stored > stored })
}

func (k *kafkaCluster) testCuts(t *testing.T) {
	recovery := k.relay.catch(t, kafkaInitProducerID, true)
	e := k.startEdge(t, "data-cuts", k.relayed+login("edge"))
	stop := e.load(t)
	defer stop()
	recovery().cut()
	for _, step := range slices.Repeat(transactionSteps, 2) {
		e.awaitCommit(t)
		k.relay.catch(t, step.api, step.response)().cut()
	}
	stop()
	e.checkExactlyOnce(t, k.Client)
}

// A request reaches the broker after the sidecar has lost its connection and delivered the batch over another.
func (k *kafkaCluster) testLateRequests(t *testing.T) {
	e := k.startEdge(t, "data-late", k.relayed+login("edge"))
	for _, api := range []kafkaAPI{kafkaProduce, kafkaEndTxn} {
		await := k.relay.catch(t, api, false)
		e.send(t, 50)
		held := await()
		_ = held.sidecar.Close()
		e.drained(t)
		if _, err := exchangeKafkaFrame(held.broker, held.frame); err != nil {
			t.Fatal(err)
		}
	}
	e.send(t, 50)
	e.checkExactlyOnce(t, k.Client)
}

func (k *kafkaCluster) testKilledSidecar(t *testing.T) {
	e := k.startEdge(t, "data-killed-sidecar", k.relayed+login("edge"))
	stop := e.load(t)
	defer stop()
	for _, step := range transactionSteps {
		e.awaitCommit(t)
		held := k.relay.catch(t, step.api, step.response)()
		e.process.kill()
		held.cut()
		e.restart(t)
	}
	stop()
	e.checkExactlyOnce(t, k.Client)
}

// The broker is killed before the sidecar learns of a commit. Later it gets back the log directory that it had then.
func (k *kafkaCluster) testKilledBroker(t *testing.T) {
	e := k.startEdge(t, "data-killed-broker", k.relayed+login("edge"))
	stop := e.load(t)
	defer stop()
	e.awaitCommit(t)
	held := k.relay.catch(t, kafkaEndTxn, true)()
	k.Kill()
	held.cut()
	backup := filepath.Join(t.TempDir(), "backup")
	if err := os.CopyFS(backup, os.DirFS(k.Dir)); err != nil {
		t.Fatal(err)
	}
	k.Start()
	e.awaitCommit(t)
	stop()
	e.checkExactlyOnce(t, k.Client)

	k.Kill()
	if err := errors.Join(os.RemoveAll(k.Dir), os.Rename(backup, k.Dir)); err != nil {
		t.Fatal(err)
	}
	k.Start()
	e.send(t, 50)
	k.Await(t, e.topic, len(e.places))
	e.checkAtLeastOnce(t, k.Client) // the resend after a loss may start before the first lost message
	ranges := e.drained(t).Upstreams[0].Sender.Ranges
	if len(ranges) == 0 || slices.ContainsFunc(ranges, func(r forward.Range) bool { return r.Cause != forward.CauseUpstreamLost || r.Unresolved }) {
		t.Errorf("the ranges are %+v, want only repaired losses", ranges)
	}
}

// SLUICE_CURSORS still covers the records, so only the sidecar's saved positions show their loss.
func (k *kafkaCluster) testRecreatedTopic(t *testing.T) {
	e := k.startEdge(t, "data-recreated", k.relayed+login("edge"))
	e.send(t, 300)
	e.checkExactlyOnce(t, k.Client)
	if err := e.process.stop(); err != nil {
		t.Fatal(err)
	}
	k.DeleteTopic(t, e.topic)
	k.CreateTopic(t, e.topic, 2)
	e.restart(t)
	k.Await(t, e.topic, len(e.places))
	e.send(t, 50)
	e.checkAtLeastOnce(t, k.Client)
}

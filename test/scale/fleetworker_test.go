//go:build system

package scale

import (
	"context"
	"encoding/json"
	"errors"
	"math/rand/v2"
	"os"
	"os/exec"
	"sync"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/sluicemq/sluice/internal/fleet"
	"github.com/sluicemq/sluice/internal/fleet/enroll"
	"github.com/sluicemq/sluice/internal/sched/wake"
	"github.com/sluicemq/sluice/test/harness"
)

const (
	// workerCommand is the argument that makes the test's binary a process of simulated edges.
	workerCommand = "fleet-worker"
	// edgesPerWorker keeps a process below 16,000 open files.
	edgesPerWorker = 5000
	// concurrentJoins is the number of a worker's edges that join at one time.
	concurrentJoins = 64
)

// A fleetShare is the first message to a worker.
type fleetShare struct {
	First, Count int // numbers of its edges
	Token        string
}

// A fleetStep is each further message. The worker responds with an edgeResult for each edge.
type fleetStep struct {
	Join    bool
	Backlog int // if it is not 0, the offset up to which each queue is forwarded
}

type fleetWorker struct {
	steps   *json.Encoder
	results *json.Decoder
}

type fleetWorkers struct {
	t   *testing.T
	all []fleetWorker
}

func startFleetWorkers(t *testing.T, size int, token string) fleetWorkers {
	workers := fleetWorkers{t: t}
	for first := 0; first < size; first += edgesPerWorker {
		cmd := exec.Command(os.Args[0], workerCommand)
		steps, stdinErr := cmd.StdinPipe()
		results, theirs, err := os.Pipe()
		if err != nil || stdinErr != nil {
			t.Fatal(err, stdinErr)
		}
		t.Cleanup(func() { _ = results.Close() })
		cmd.ExtraFiles = []*os.File{theirs}
		harness.Spawn(t, "edges", cmd)
		w := fleetWorker{json.NewEncoder(steps), json.NewDecoder(results)}
		err = errors.Join(theirs.Close(), w.steps.Encode(fleetShare{first, min(edgesPerWorker, size-first), token}))
		if err != nil {
			t.Fatal(err)
		}
		workers.all = append(workers.all, w)
	}
	return workers
}

// run has all edges take a step at once, and waits for them.
func (ws fleetWorkers) run(step fleetStep) (all []edgeResult) {
	for _, w := range ws.all {
		_ = w.steps.Encode(step) // a worker that has ended sends no results
	}
	for _, w := range ws.all {
		var results []edgeResult
		err := w.results.Decode(&results)
		if err != nil {
			ws.t.Errorf("cannot read the results of simulated edges: %v", err)
		}
		all = append(all, results...)
	}
	return all
}

// serveFleetWorker takes steps from the standard input, and writes results to descriptor 3, until one of these fails.
func serveFleetWorker() error {
	ctx, steps, results := context.Background(), json.NewDecoder(os.Stdin), json.NewEncoder(os.NewFile(3, "results"))
	edges, err := startEdges(ctx, steps)
	for err == nil {
		var step fleetStep
		var outcome []edgeResult
		err = steps.Decode(&step)
		if err == nil {
			outcome, err = takeStep(ctx, edges, step)
		}
		if err == nil {
			err = results.Encode(outcome)
		}
	}
	return err
}

func startEdges(ctx context.Context, steps *json.Decoder) ([]*simulatedEdge, error) {
	var share fleetShare
	err := steps.Decode(&share)
	if err != nil {
		return nil, err
	}
	token, err := enroll.ParseToken(share.Token)
	edges := make([]*simulatedEdge, share.Count)
	for i := 0; i < len(edges) && err == nil; i++ {
		edges[i], err = newSimulatedEdge(share.First+i, token)
		if err == nil {
			go func() { _ = edges[i].sender.Run(ctx) }() // a failure shows as unsent messages
		}
	}
	return edges, err
}

func takeStep(ctx context.Context, edges []*simulatedEdge, step fleetStep) ([]edgeResult, error) {
	var joins errgroup.Group
	joins.SetLimit(concurrentJoins)
	var drains sync.WaitGroup
	began := time.Now()
	for _, e := range edges {
		e.result = edgeResult{}
		if step.Join {
			joins.Go(func() error { return e.tunnels(e.site()).Join(ctx) })
		} else if step.Backlog > 0 {
			drains.Go(func() {
				first := e.drained == 0
				e.drain(ctx, step.Backlog, began)
				if first {
					go e.keepReporting(ctx)
				}
			})
		}
	}
	drains.Wait()
	results := make([]edgeResult, len(edges))
	for i, e := range edges {
		results[i] = e.result
		results[i].TrialBegan, results[i].TrialEnded = e.agent.trial()
	}
	return results, joins.Wait()
}

// keepReporting reports as often as a sidecar does, until ctx ends.
func (e *simulatedEdge) keepReporting(ctx context.Context) {
	random := rand.New(rand.NewPCG(uint64(e.number), 0))
	for pause := time.Duration(random.Int64N(int64(fleet.MinInterval))); wake.Sleep(ctx, pause); pause = fleet.MinInterval {
		e.report(ctx)
	}
}

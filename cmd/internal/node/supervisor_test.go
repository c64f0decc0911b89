package node

import (
	"context"
	"errors"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/sluicemq/sluice/internal/testing/fixture"
)

// A journal records the events of tasks, in order.
type journal struct {
	mu     sync.Mutex
	events []string
}

func (j *journal) record(event string) {
	j.mu.Lock()
	defer j.mu.Unlock()
	j.events = append(j.events, event)
}

func (j *journal) String() string {
	j.mu.Lock()
	defer j.mu.Unlock()
	return strings.Join(j.events, ", ")
}

// slowToStop returns a task that runs until it is stopped, and takes a while to end.
func (j *journal) slowToStop(name string, takes time.Duration) task {
	return task{name, func(ctx context.Context) error {
		<-ctx.Done()
		j.record(name + " stops")
		time.Sleep(takes)
		j.record(name + " ended")
		return nil
	}}
}

func newSupervisor(stores, roles []task) *supervisor {
	return &supervisor{dependencies: stores, tasks: roles}
}

func TestStoresOutliveRoles(t *testing.T) {
	fixture.Bubble(t, func(t *testing.T) {
		var j journal
		p := newSupervisor([]task{j.slowToStop("store", time.Second)}, []task{j.slowToStop("role", 3*time.Second)})
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		if err := p.run(ctx, 10*time.Second); err != nil {
			t.Fatal(err)
		}
		if got := j.String(); got != "role stops, role ended, store stops, store ended" {
			t.Errorf("got %s", got)
		}
	})
}

func TestAFailingPartEndsTheOthers(t *testing.T) {
	fails := task{"bad", func(context.Context) error { return errors.New("broken") }}
	ends := task{"bad", func(context.Context) error { return nil }}
	canceled := task{"bad", func(context.Context) error { return context.Canceled }}
	tests := []struct {
		name          string
		stores, roles func(j *journal) []task
		want          string
	}{
		{"role", func(j *journal) []task { return []task{j.slowToStop("store", 0)} }, func(j *journal) []task { return []task{j.slowToStop("role", 0), fails} }, "bad: broken"},
		{"store", func(j *journal) []task { return []task{fails} }, func(j *journal) []task { return []task{j.slowToStop("role", 0)} }, "bad: broken"},
		{"role that ends by itself", func(j *journal) []task { return []task{j.slowToStop("store", 0)} }, func(j *journal) []task { return []task{ends} }, "bad: stopped unexpectedly"},
		{"role that is canceled from inside", func(j *journal) []task { return nil }, func(j *journal) []task { return []task{canceled} }, "bad: context canceled"},
		{"store that ends by itself", func(j *journal) []task { return []task{ends} }, func(j *journal) []task { return []task{j.slowToStop("role", 0)} }, "bad: stopped unexpectedly"},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			fixture.Bubble(t, func(t *testing.T) {
				var j journal
				err := newSupervisor(tt.stores(&j), tt.roles(&j)).run(t.Context(), 10*time.Second)
				if err == nil || err.Error() != tt.want {
					t.Errorf("got %v, want %s", err, tt.want)
				}
			})
		})
	}
}

func TestStopIsBounded(t *testing.T) {
	fixture.Bubble(t, func(t *testing.T) {
		var j journal
		p := newSupervisor(nil, []task{j.slowToStop("role", time.Hour)})
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		began := time.Now()
		err := p.run(ctx, 10*time.Second)
		if err == nil || !strings.Contains(err.Error(), "not stopped within 10s") {
			t.Errorf("got %v", err)
		}
		if took := time.Since(began); took != 70*time.Second {
			t.Errorf("took %s", took)
		}
		synctest.Sleep(time.Hour) // let the task finish, so that no goroutine is left
	})
}

package deadletters

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/spool/segment"
	"github.com/sluicemq/sluice/spool/segment/faultfs"
	"github.com/sluicemq/sluice/upstream/forward"
)

func (r *rig) reject(name string, letter forward.Letter) error {
	m, _ := order(name)
	return r.Park(r.t.Context(), "core", m, nil, &forward.RejectedError{Reason: "no", Letter: letter})
}

func (r *rig) bodies() (all []string) {
	letters, _ := r.List(Selection{})
	for _, l := range letters {
		c, err := r.Show(l.ID)
		r.must(nil, err)
		all = append(all, string(c.Body))
	}
	return all
}

func content(body string) *forward.Content { return &forward.Content{Body: []byte(body)} }

// allowRetries reopens the store with retries, which its upstream refuses with a letter, and returns where late messages are noted.
func (r *rig) allowRetries(letter forward.Letter) *[]Loss {
	late, o := new([]Loss), r.o
	o.MayRetry = func(string, time.Time) bool { return true }
	o.Late = func(l Loss) { *late = append(*late, l) }
	o.Send = func(ctx context.Context, name string, batch []message.Message, kind Attempt) (int, error) {
		n, err := r.send(ctx, name, batch, kind)
		if errors.As(err, new(*forward.RejectedError)) {
			err = &forward.RejectedError{Reason: "still no", Letter: letter}
		}
		return n, err
	}
	r.open(o)
	return late
}

// settleTrials lets the store run for two turns of trials, and stops it between turns.
func (r *rig) settleTrials() {
	ctx, cancel := context.WithTimeout(r.t.Context(), 2*retryEvery+retryEvery/2)
	defer cancel()
	r.must(nil, r.Run(ctx))
}

func TestLeftoversKeepToTheirShare(t *testing.T) {
	inRig(t, Settings{MaxMessages: 4}, func(t *testing.T, r *rig) {
		discardable := forward.Letter{Final: true, Discardable: true}
		for _, name := range []string{"a0", "a1", "a2"} {
			r.must(nil, r.reject(name, discardable))
		}
		r.restart()
		r.must(nil, r.reject("a3", discardable))
		r.must(nil, r.reject("a4", forward.Letter{Final: true}))
		r.must(nil, r.reject("a5", forward.Letter{}))
		if err := r.reject("a6", forward.Letter{Final: true}); !errors.Is(err, ErrFull) || r.HasLeftoverSpace() {
			t.Errorf("a leftover that must be kept gets %v", err)
		}
		r.want("0:refused 1:refused 4:refused 5:refused", "")
		if len(r.losses) != 2 || r.losses[0].From != 2 || r.losses[1].From != 3 {
			t.Errorf("the gaps are %+v", r.losses)
		}
	})
}

func TestLettersAreRetriedUntilOnePasses(t *testing.T) {
	inRig(t, Settings{}, func(t *testing.T, r *rig) {
		retry := forward.Letter{Retry: true}
		late := r.allowRetries(retry)
		r.refused = []string{"a0", "a1", "a2", "a3"}
		for _, name := range r.refused {
			r.must(nil, r.reject(name, retry))
		}
		r.must(nil, r.reject("a4", forward.Letter{}))
		r.settleTrials()
		r.want("0:refused 1:refused 2:refused 3:refused 4:refused", "")

		r.restart()
		r.refused = []string{"a0"} // the oldest is bad
		r.settleTrials()
		slices.Sort(r.landed)
		r.want("0:refused 4:refused", "a1 a2 a3")
		var reported int64
		for _, l := range *late {
			reported += l.To - l.From
		}
		if u := r.Status().Upstreams[0]; reported != 3 || u.Retrying != 1 {
			t.Errorf("%+v are reported as late, and the status is %+v", *late, u)
		}

		time.Sleep(retryFor)
		r.refused = nil
		r.settleTrials()
		r.want("0:refused 4:refused", "a1 a2 a3")
	})
}

func TestRetriesKeepTheirOrderAndFindTheCauseThatHasEnded(t *testing.T) {
	fixture.Slow(t)
	inRig(t, Settings{}, func(t *testing.T, r *rig) {
		retry := forward.Letter{Retry: true}
		r.allowRetries(retry)
		var healed []string
		for n := range 200 {
			m, _ := order(fmt.Sprint("a", n))
			reason := "still no"
			if n >= 190 && n < 195 {
				reason, healed = "another index is blocked", append(healed, "core:"+string(m.Body))
			} else {
				r.refused = append(r.refused, string(m.Body))
			}
			r.must(nil, r.Park(t.Context(), "core", m, nil, &forward.RejectedError{Reason: reason, Letter: retry}))
		}
		r.settleTrials()
		if !slices.Equal(r.landed, healed) {
			t.Fatalf("%q have arrived", r.landed)
		}
		for _, body := range r.refused {
			healed = append(healed, "core:"+body)
		}
		r.refused = nil
		r.settleTrials()
		if !slices.Equal(r.landed, healed) {
			t.Errorf("%q have arrived", r.landed)
		}
	})
}

func TestRetriesEndWhenTheServerFindsFault(t *testing.T) {
	inRig(t, Settings{}, func(_ *testing.T, r *rig) {
		r.allowRetries(forward.Letter{})
		r.refused = []string{"a0"}
		r.must(nil, r.reject("a0", forward.Letter{Retry: true}))
		r.settleTrials()
		r.restart()
		r.refused = nil
		r.settleTrials()
		r.want("0:refused", "")
	})
}

func TestBundledLettersAreStillRetried(t *testing.T) {
	fixture.Slow(t)
	inRig(t, Settings{MaxMessages: 100}, func(t *testing.T, r *rig) {
		r.allowRetries(forward.Letter{Retry: true})
		for ; r.cursor < 250; r.cursor++ {
			r.must(nil, r.reject(fmt.Sprint("a", r.cursor), forward.Letter{Retry: r.cursor%10 > 0}))
		}
		r.settleTrials()
		if len(r.landed) != 225 || r.Status().Messages != 25 {
			t.Errorf("%d have arrived, and %d are left", len(r.landed), r.Status().Messages)
		}
	})
}

// A message has a bad record and two that meet a blocked index. One of those passes at the first retry, and the other later.
func TestPowerCutLosesNoRecordOfAMessageThatIsDivided(t *testing.T) {
	fixture.Slow(t)
	fixture.Bubble(t, func(t *testing.T) {
		var images []string
		fsys, r := faulty(t)
		dir := t.TempDir()
		fsys.SetHook(func(op faultfs.Op) *faultfs.Fault {
			if op.Kind != faultfs.Read {
				images = append(images, filepath.Join(dir, fmt.Sprint(op.N)))
				fixture.Must(t, fsys.Crash(rand.New(rand.NewPCG(1, uint64(op.N))), images[len(images)-1]))
			}
			return nil
		})
		work := func(r *rig) {
			r.allowRetries(forward.Letter{Retry: true, Content: content("second")})
			r.refused = []string{"first second", "second"}
			bad := &forward.RejectedError{Letter: forward.Letter{Final: true, Content: content("bad")}}
			r.must(nil, r.reject("a0", forward.Letter{Retry: true, Content: content("first second"), Bad: bad}))
			r.settleTrials()
			if got := r.bodies(); !slices.Equal(got, []string{"bad", "second"}) {
				t.Fatalf("the letters have %q", got)
			}
		}
		work(r)
		fsys.SetHook(nil)
		for _, image := range images {
			work(newRig(t, cramped{segment.OS()}, image, Settings{}))
		}
	})
}

func TestOnlyAnOperatorsOrderMakesAReplay(t *testing.T) {
	fixture.Slow(t)
	for _, byOperator := range []bool{false, true} {
		inRig(t, Settings{MaxMessages: 100}, func(t *testing.T, r *rig) {
			r.allowRetries(forward.Letter{})
			send := r.o.Send
			r.o.Send = func(ctx context.Context, name string, batch []message.Message, kind Attempt) (int, error) {
				if (kind == ReplayAttempt) != byOperator {
					t.Errorf("by an operator: %t; the kind is %d", byOperator, kind)
				}
				return send(ctx, name, batch, kind)
			}
			for ; r.cursor < 150; r.cursor++ { // some become a bundle
				r.must(nil, r.reject(fmt.Sprint("a", r.cursor), forward.Letter{Retry: !byOperator}))
			}
			if byOperator {
				r.must(r.Replay(Selection{}))
			}
			r.settleTrials()
			if len(r.landed) != 150 {
				t.Errorf("by an operator: %t; %d have arrived", byOperator, len(r.landed))
			}
		})
	}
}

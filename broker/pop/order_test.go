package pop

import (
	"log/slog"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/sluicemq/sluice/internal/sched/wake"
	"github.com/sluicemq/sluice/spool/segment"
)

// TestOrderOutlivesLongTimes: messages that are hidden for days stay so, and the group gets
// no others.
func TestOrderOutlivesLongTimes(t *testing.T) {
	table, err := openOrders(segment.OS(), filepath.Join(t.TempDir(), "f"), slog.New(slog.DiscardHandler), time.Now(), nil, nil, new(wake.Activity))
	if err != nil {
		t.Fatal(err)
	}
	p := place{"T", "g", 0}
	const day = int64(24 * time.Hour / time.Millisecond)
	var none *order
	table.set(p, none.follow(nil, 1, 1, 3*day, []int64{0, 1}, 0))
	for at, stays := range map[int64]bool{2 * day: true, 3*day + 1: true} {
		if table.expire(at); (table.get(p) != nil) != stays {
			t.Errorf("after %d ms: %v", at, table.get(p))
		}
	}
	if table.expire(4*day + 2); table.get(p) != nil {
		t.Error("it stays for ever")
	}
}

// TestOrderKnowsItsOffsets: a change of another message's time is none.
func TestOrderKnowsItsOffsets(t *testing.T) {
	var none *order
	o := none.follow(nil, 1, 1, 60, []int64{4, 6}, 4)
	if o.hide(5, 100) != o || o.hide(7, 100) != o || o.hide(6, 100).blockedUntil(nil) != 100 {
		t.Errorf("%+v", o)
	}
}

// TestOrderBehindTheOffset: what the group's offset has passed is acknowledged, though the
// order was saved before that.
func TestOrderBehindTheOffset(t *testing.T) {
	path := filepath.Join(t.TempDir(), "f")
	text := `{"table":{"T@g":{"0":{"popTime":1,"i":60,"o":[0,1,2],"ot":{},"oc":{},"l":1,"cm":0}}}}`
	if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	table, err := openOrders(segment.OS(), path, slog.New(slog.DiscardHandler), time.Now(), func(place) int64 { return 2 }, nil, new(wake.Activity))
	if err != nil {
		t.Fatal(err)
	}
	if after, next, ok := table.get(place{"T", "g", 0}).ack(2, false); after != nil || next != 3 || !ok {
		t.Errorf("the last acknowledgement leaves %+v and moves the group to %d", after, next)
	}
}

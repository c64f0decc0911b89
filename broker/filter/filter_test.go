package filter

import (
	"fmt"
	"runtime"
	"strings"
	"testing"
	"time"

	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/spool"
)

// TestFor: the kind, the text and the topic decide what filters.
func TestFor(t *testing.T) {
	f, tagsOnly := New(true), New(false)
	hash := func(tag string) func(spool.Filter) bool {
		return func(f spool.Filter) bool {
			wanted, err := parseTags(tag)
			if err != nil {
				t.Fatal(err)
			}
			for code := range wanted.hashes {
				return f.MatchTags(code) && f.MatchProperties(nil)
			}
			return false
		}
	}
	all := func(f spool.Filter) bool { return f == nil }
	properties := func(text string) func(spool.Filter) bool {
		return func(f spool.Filter) bool { return f.MatchTags(0) && f.MatchProperties([]byte(text)) }
	}
	for _, c := range []struct {
		topic, kind, text string
		code              protocol.ResponseCode
		wants             func(spool.Filter) bool
	}{
		{"t", "", "", 0, all},
		{"t", "TAG", "*", 0, all},
		{"t", "TAG", " || ", 0, all},
		{"t", "TAG", "a || *", 0, all},
		{"t", "TAG", " a ||b||", 0, hash("b")},
		{"t", "", "a", 0, hash("a")},
		{"t", "TAG", strings.Repeat("a||", maxText), protocol.SubscriptionParseFailed, nil},
		{"t", "SQL92", "a = 'b'", 0, properties("a\x01b\x02")},
		{"t", "SQL92", "", protocol.SubscriptionParseFailed, nil},
		{"t", "XPATH", "a", protocol.SystemError, nil},
		{"%RETRY%g", "TAG", "a", 0, all},
		{"%RETRY%g", "SQL92", "a = 'b'", 0, all},
	} {
		for range 2 { // the second time it may be remembered
			filter, err := f.For(c.topic, []byte(c.kind), []byte(c.text))
			if c.code != 0 {
				if e := protocol.AsError(err); err == nil || e.Code != c.code {
					t.Errorf("%+.40v: %v, want code %d", c, err, c.code)
				}
			} else if err != nil || !c.wants(filter) {
				t.Errorf("%+v: %v %v", c, filter, err)
			}
		}
	}
	if _, err := tagsOnly.For("t", []byte("SQL92"), []byte("a = 'b'")); protocol.AsError(err).Code != protocol.SystemError {
		t.Errorf("tags only: %v", err)
	}
	kind, text := []byte("SQL92"), []byte("a = 'b'")
	if n := testing.AllocsPerRun(100, func() { _, _ = f.For("t", kind, text) }); n > 0 {
		t.Errorf("a known expression allocates %v times", n)
	}
}

// TestExpressionsInUseAreBounded: the memory of all expressions is, however many clients
// wait with one of their own, and comes back when they have gone.
func TestExpressionsInUseAreBounded(t *testing.T) {
	fixture.Slow(t)
	f := New(true)
	list := strings.Repeat("a = b OR ", 1000)
	var used []spool.Filter
	var err error
	for i := 0; err == nil; i++ {
		if i > 100_000 {
			t.Fatalf("%d expressions, and no end", i)
		}
		var filter spool.Filter
		filter, err = f.For("t", []byte("SQL92"), fmt.Appendf(nil, "%s a = '%d'", list, i))
		used = append(used, filter)
	}
	if e := protocol.AsError(err); e.Code != protocol.SystemBusy || len(used) < 100 {
		t.Fatalf("after %d: %v", len(used), err)
	}
	if _, err := f.For("t", []byte("SQL92"), fmt.Appendf(nil, "%s a = '0'", list)); err != nil {
		t.Errorf("one that is in use: %v", err)
	}
	clear(used)
	for deadline := time.Now().Add(10 * time.Second); f.memory.Load() > 0; runtime.GC() {
		if time.Now().After(deadline) {
			t.Fatalf("%d bytes stay counted", f.memory.Load())
		}
	}
}

// TestExpressionsThatNobodyUsesMakeRoom: a client that asks for one large expression after
// the other does not keep later ones out.
func TestExpressionsThatNobodyUsesMakeRoom(t *testing.T) {
	fixture.Slow(t)
	f := New(true)
	var list []byte
	for n := range maxText / 10 {
		list = fmt.Appendf(list, "%x||", n)
	}
	for i := 0; f.memory.Load() <= maxMemory && i < 2000; i++ {
		if _, err := f.For("t", nil, fmt.Appendf(list, "more%d", i)); err != nil {
			t.Fatal(err)
		}
	}
	eventually(t, "another is taken", func() bool {
		_, err := f.For("t", nil, []byte("other"))
		return err == nil
	})
	runtime.GC()
	eventually(t, "none is remembered", func() bool {
		f.mu.RLock()
		defer f.mu.RUnlock()
		return len(f.known) == 0 && f.memory.Load() == 0
	})
}

func eventually(t *testing.T, what string, so func() bool) {
	t.Helper()
	for deadline := time.Now().Add(10 * time.Second); !so(); time.Sleep(time.Millisecond) {
		if time.Now().After(deadline) {
			t.Fatalf("not within 10 s: %s", what)
		}
	}
}

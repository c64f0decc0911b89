package spool

import (
	"fmt"
	"io/fs"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/spool/internal/consumequeue"
	"github.com/sluicemq/sluice/spool/segment"
)

// A nameRule returns the name under which a file system stores a topic's directory, or "" if it rejects it.
type nameRule func(topic string) string

// restrictedFS applies a rule to the directories of topics.
type restrictedFS struct {
	segment.FS
	rule nameRule
}

func restricted[T any](f restrictedFS, path string, call func(string) (T, error)) (none T, err error) {
	root, below, ok := strings.Cut(path, consumequeue.FilesDir+"/")
	if !ok {
		return call(path)
	}
	topic, rest, _ := strings.Cut(below, "/")
	if f.rule(topic) == "" {
		return none, syscall.EINVAL
	}
	return call(root + consumequeue.FilesDir + "/" + f.rule(topic) + "/" + rest)
}

func (f restrictedFS) change(path string, call func(string) error) error {
	_, err := restricted(f, path, func(path string) (bool, error) { return true, call(path) })
	return err
}

func (f restrictedFS) Create(p string) (segment.File, error) { return restricted(f, p, f.FS.Create) }
func (f restrictedFS) Open(p string) (segment.File, error)   { return restricted(f, p, f.FS.Open) }
func (f restrictedFS) Stat(p string) (fs.FileInfo, error)    { return restricted(f, p, f.FS.Stat) }
func (f restrictedFS) MkdirAll(p string) error               { return f.change(p, f.FS.MkdirAll) }
func (f restrictedFS) RemoveAll(p string) error              { return f.change(p, f.FS.RemoveAll) }

// unnoticed hides a rule from the probe, so that a store behaves like one of an earlier release.
func unnoticed(rule nameRule) nameRule {
	return func(topic string) string {
		if strings.HasPrefix(topic, "%probe") {
			return topic
		}
		return rule(topic)
	}
}

func rejecting(bad func(topic string) bool) nameRule {
	return func(topic string) string {
		if bad(topic) {
			return ""
		}
		return topic
	}
}

var (
	withoutBars = rejecting(func(topic string) bool { return strings.Contains(topic, "|") })
	oddTopics   = []string{"plain", "PLAIN", "plain.", "a|b", strings.Repeat("long", 60)}
)

// storeOddTopics leaves a crashed store in which a checkpoint covers only the first message.
func storeOddTopics(t *testing.T, o Options) {
	s := mustOpen(t, o)
	put(t, s, s.Queue("early", 0), "early")
	must(t, s.checkpoints.CatchUp())
	for _, topic := range oddTopics {
		put(t, s, s.Queue(topic, 0), topic)
	}
	_ = s.checkpoints.CatchUp() // fails if the store has not noticed that names are rejected
	must(t, s.Close())
}

func wantOddTopics(t *testing.T, s *Spool) {
	t.Helper()
	for _, topic := range append([]string{"early"}, oddTopics...) {
		if got := bodies(t, s, s.Queue(topic, 0)); !slices.Equal(got, []string{topic}) {
			t.Errorf("%s has %q", topic, got)
		}
	}
	if s.queues.FileEntries() != 0 || len(s.Losses()) > 0 {
		t.Errorf("files of %d entries; losses %v", s.queues.FileEntries(), s.Losses())
	}
	must(t, s.Close())
}

func TestEveryTopicWorksOnAFileSystemThatRestrictsNames(t *testing.T) {
	for name, rule := range map[string]nameRule{
		"characters": withoutBars,
		"length":     rejecting(func(topic string) bool { return len(topic) > 143 }),
		"case":       strings.ToLower,
		"final dots": func(topic string) string { return strings.TrimRight(topic, ".") },
	} {
		for i, first := range []nameRule{rule, unnoticed(rule)} {
			t.Run(fmt.Sprint(name, i), func(t *testing.T) {
				o := testOptions(t, t.TempDir())
				disk := o.FS
				o.FS, o.PackQueues = restrictedFS{disk, first}, false
				storeOddTopics(t, o)
				o.FS = restrictedFS{disk, rule}
				wantOddTopics(t, mustOpen(t, o))
				wantOddTopics(t, mustOpen(t, o))
			})
		}
	}
}

func TestPackingForRestrictedNamesSurvivesFaults(t *testing.T) {
	fixture.Slow(t)
	o := testOptions(t, t.TempDir())
	o.PackQueues = false
	old := o
	old.FS = restrictedFS{o.FS, unnoticed(withoutBars)}
	storeOddTopics(t, old)
	open := func(o Options) (*Spool, error) {
		o.FS = restrictedFS{o.FS, withoutBars}
		return Open(o)
	}
	eachFault(t, o, 3, open, func(o Options, _ bool) {
		s, err := open(o)
		must(t, err)
		wantOddTopics(t, s)
	})
}

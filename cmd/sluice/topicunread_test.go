package main

import (
	"strings"
	"testing"

	"github.com/sluicemq/sluice/internal/testing/fixture"
)

func TestTopicDeleteNamesTheGroupsWithUnreadMessages(t *testing.T) {
	fixture.Slow(t)
	t.Parallel()
	s := startSidecar(t)
	for range 3 {
		s.run("send", "t", "x").want(t, exitOK, "SEND_OK")
	}
	s.run("consume", "t", "-g", "behind", "--from", "first", "--count", "1").want(t, exitOK, "x")
	s.run("consume", "t", "-g", "done", "--from", "first", "--count", "3").want(t, exitOK, "x")
	r := s.run("topic", "delete", "t", "--yes")
	r.want(t, exitOK, "deleted")
	if want := "sluice: warning: group behind has not read 2 messages of t\n"; r.err != want {
		t.Errorf("the warnings are %q, want %q", r.err, want)
	}
}

func TestTopicDeleteFindsUnreadMessagesAtABrokerGivenByName(t *testing.T) {
	fixture.Slow(t)
	t.Parallel()
	s := startSidecar(t)
	s.run("send", "t", "x").want(t, exitOK, "SEND_OK")
	s.run("send", "t", "y").want(t, exitOK, "SEND_OK")
	s.run("consume", "t", "-g", "behind", "--from", "first", "--count", "1").want(t, exitOK)
	_, firstRow, _ := strings.Cut(s.run("cluster", "list").out, "\n")
	r := s.run("topic", "delete", "t", "--yes", "--broker", strings.Fields(firstRow)[1])
	r.want(t, exitOK, "deleted")
	if want := "sluice: warning: group behind has not read 1 messages of t\n"; r.err != want {
		t.Errorf("the warnings are %q, want %q", r.err, want)
	}
}

func TestTopicDeleteWithoutATerminalKeepsUnreadMessages(t *testing.T) {
	fixture.Slow(t)
	c := newGroupCluster(t, 1)
	c.send(3)
	c.expect("topic delete orders", exitUsage, "3 messages would be lost", "--yes")
	c.expect("consume orders -g behind --from first --count 1", exitOK)
	c.expect("consume orders -g done --from first --count 3", exitOK)
	c.expect("topic delete orders", exitUsage, "2 messages would be lost")
	c.expect("consume orders -g behind --count 2", exitOK)
	c.expect("topic delete orders", exitOK, "deleted")
}

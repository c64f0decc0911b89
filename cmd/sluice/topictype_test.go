package main

import (
	"strings"
	"testing"

	"github.com/sluicemq/sluice/internal/testing/fixture"
)

func TestTopicTypeIsSetAndShown(t *testing.T) {
	fixture.Slow(t)
	c := newGroupCluster(t, 2)
	for _, name := range []string{"normal", "Fifo", "DELAY", "transaction", "mixed", "priority"} {
		c.expect("topic update orders --type "+name, exitOK, "1 queues, rw, "+strings.ToUpper(name))
	}
	c.expect("topic update orders --perm rw --json", exitOK, `"type": "PRIORITY"`)
	c.expect("topic describe orders", exitOK, "MESSAGES TYPE", "broker-b 0 0 0 0 PRIORITY")
	c.expect("topic describe orders --json", exitOK, `"type": "PRIORITY"`)
	c.expect("topic create jobs --type fifo --queues 2", exitOK, "2 queues, rw, FIFO")
	c.expect("topic create plain", exitOK)
	for _, addr := range c.brokers {
		c.await("topic list --long", "jobs FIFO "+addr+" 2 2 rw")
		c.await("topic list --long", "plain - "+addr+" 8 8 rw")
	}
	if r := c.sluice("topic list"); r.out != "jobs\norders\nplain\n" {
		t.Errorf("%+v", r)
	}
	for _, flag := range []string{"--type urgent", "--type="} {
		c.expect("topic create other "+flag, exitUsage, "is none of NORMAL, FIFO, DELAY, TRANSACTION, PRIORITY, MIXED")
	}
}

func TestTopicTypeAtASidecar(t *testing.T) {
	fixture.Slow(t)
	t.Parallel()
	s := startSidecar(t)
	s.line("topic create jobs --type priority --queues 4").want(t, exitOK, "PRIORITY")
	s.line("send jobs x --property _SYS_MSG_PRIORITY_=2").want(t, exitOK, "SEND_OK")
	s.line("topic describe jobs").want(t, exitOK, "2 0 1 1 PRIORITY")
	s.line("topic list --long --json").want(t, exitOK, `"type": "PRIORITY"`)
}

func TestGroupUpdateKeepsWhatIsNotNamed(t *testing.T) {
	fixture.Slow(t)
	c := newGroupCluster(t, 2)
	for _, tt := range []struct{ line, settings string }{
		{"create billing --ordered --priority-factor 70", "yes yes 16 1 70"},
		{"update billing --max-retries 0", "yes yes 0 1 70"},
		{"update billing --ordered=false --max-retries 3", "yes no 3 1 70"},
		{"update billing --priority-factor 0", "yes no 3 1 0"},
	} {
		c.expect("group "+tt.line, exitOK)
		c.expect("group describe billing", exitOK, "broker-a "+tt.settings, "broker-b "+tt.settings)
	}
	c.expect("group update billing", exitUsage, "nothing to change")
	c.expect("group update billing --max-retries -1", exitUsage, "must not be negative")
	c.expect("group update billing --priority-factor 101", exitUsage, "0 to 100")
	c.expect("group update biling --ordered", exitFailure, `group "biling" does not exist`)
}

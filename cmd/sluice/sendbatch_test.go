package main

import (
	"bufio"
	"bytes"
	"fmt"
	"io"
	"slices"
	"strings"
	"testing"

	"github.com/sluicemq/sluice/client/clienttest"
	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/protocol"
)

// numbers returns the lines 1 to n.
func numbers(n int) (lines []string) {
	for i := range n {
		lines = append(lines, fmt.Sprintln(i+1))
	}
	return lines
}

// sendLines runs send to the topic t with lines on stdin.
func sendLines(t *testing.T, addr string, lines []string, flags ...string) result {
	var out, err bytes.Buffer
	args := append([]string{"send", "t", "-n", addr, "--timeout", "1m"}, flags...)
	code := execute(t.Context(), args, streams{strings.NewReader(strings.Join(lines, "")), &out, &err, nil})
	return result{code, out.String(), err.String()}
}

// clusterWithTopic returns a cluster whose topic t has one queue.
func clusterWithTopic(t *testing.T) (c *clienttest.Cluster, addr string) {
	c = clienttest.New(t, 1, 1)
	c.Broker("broker-a").CreateTopic("t", 1)
	return c, c.NameServers()[0]
}

func TestSendBatchesWaitingLinesInOrder(t *testing.T) {
	c, addr := clusterWithTopic(t)
	lines := slices.Insert(numbers(300), 200, strings.Repeat("x", compressOver+1)+"\n")
	receipts := slices.Collect(strings.Lines(sendLines(t, addr, lines).out))
	stored := c.Broker("broker-a").Messages("t", 0)
	if len(stored) != len(lines) || len(receipts) != len(lines) {
		t.Fatalf("%d messages and %d receipts for %d lines", len(stored), len(receipts), len(lines))
	}
	for i, m := range stored {
		id, _ := m.Property("UNIQ_KEY")
		if want := fmt.Sprintf("SEND_OK %s broker-a/0 offset %d\n", id, i); receipts[i] != want {
			t.Errorf("receipt %q, want %q", receipts[i], want)
		}
		if compressed := len(m.Body) < len(lines[i])-1; compressed != (i == 200) || !compressed && string(m.Body)+"\n" != lines[i] {
			t.Errorf("message %d is %.20q", i, m.Body)
		}
	}
	if n := c.Requests(protocol.SendBatchMessage) + c.Requests(protocol.SendMessageV2); n != 4 {
		t.Errorf("%d requests, want those of 128, 72, 1 and 100 lines", n)
	}
}

func TestSendKeepsThePriorityOfLines(t *testing.T) {
	c, addr := clusterWithTopic(t)
	sendLines(t, addr, numbers(3), "-q", "--property", "_SYS_MSG_PRIORITY_=1").want(t, exitOK, "3 stored")
	if n := c.Requests(protocol.SendBatchMessage); n != 0 {
		t.Errorf("%d batches, in which brokers ignore a priority", n)
	}
}

func TestSendDoesNotWaitForMoreLines(t *testing.T) {
	_, addr := clusterWithTopic(t)
	in, typed := io.Pipe()
	printed, out := io.Pipe()
	code := make(chan int)
	go func() {
		defer func() { _ = out.Close() }()
		code <- execute(t.Context(), []string{"send", "t", "-n", addr, "--timeout", "1m"}, streams{in, out, io.Discard, nil})
	}()
	receipts := bufio.NewScanner(printed)
	for i, text := range []string{"first\n", "second\nthi", "rd\n"} {
		if _, err := io.WriteString(typed, text); err != nil {
			t.Fatal(err)
		}
		if !receipts.Scan() || !strings.HasSuffix(receipts.Text(), fmt.Sprint("offset ", i)) {
			t.Errorf("after %q: %q", text, receipts.Text())
		}
	}
	_ = typed.Close()
	if got := <-code; got != exitOK {
		t.Errorf("exit %d", got)
	}
}

func TestSendStopsAtLinesOfUnknownOutcome(t *testing.T) {
	c, addr := clusterWithTopic(t)
	c.Control(protocol.SendBatchMessage, func(clienttest.Request) clienttest.Verdict {
		if len(c.Broker("broker-a").Messages("t", 0)) == 2*maxBatchLines { // the retry
			return clienttest.Refuse(protocol.MessageIllegal, "no")
		}
		return clienttest.Verdict{Close: len(c.Broker("broker-a").Messages("t", 0)) == maxBatchLines}
	})
	sendLines(t, addr, numbers(300), "-q").want(t, exitFailure, "128 stored", "after 128 messages", "the next 128 may be stored too")
	if n := len(c.Broker("broker-a").Messages("t", 0)); n != 2*maxBatchLines {
		t.Errorf("%d messages are stored", n)
	}
}

func TestSendFillsAStreamToItsLimit(t *testing.T) {
	fixture.Slow(t)
	t.Parallel()
	s := startSidecar(t, "sidecar.streams=[{name: s, topics: [t], max_messages: 130}]")
	sendLines(t, s.addr, numbers(300), "-q", "--ordering-key", "k").want(t, exitFailure, "130 stored", "after 130 messages", "is full")
}

func TestSendNamesTheLinesThatMayBeStoredTwice(t *testing.T) {
	c, addr := clusterWithTopic(t)
	c.Control(protocol.SendBatchMessage, func(clienttest.Request) clienttest.Verdict {
		return clienttest.Verdict{Close: len(c.Broker("broker-a").Messages("t", 0)) == maxBatchLines}
	})
	got := sendLines(t, addr, numbers(300), "-q")
	got.want(t, exitOK, "300 stored", "messages 129 to 256 may be stored twice")
	if n := len(c.Broker("broker-a").Messages("t", 0)); n != 300+maxBatchLines {
		t.Errorf("%d messages are stored", n)
	}
}

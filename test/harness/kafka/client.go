package kafka

import (
	"bufio"
	"encoding/hex"
	"fmt"
	"io"
	"os/exec"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/sluicemq/sluice/internal/testing/fixture"
)

// A Client is a JVM with Kafka's admin client, consumer and producer. It serves one call at a time.
// Settings have the form name=value.
type Client struct {
	cmd    *exec.Cmd
	in     io.Writer
	out    *bufio.Scanner
	stderr fixture.Log
}

// StartClient starts a client of the given bootstrap servers that lives as long as t.
func StartClient(t testing.TB, script, servers string) *Client {
	t.Helper()
	c := &Client{cmd: exec.Command(script, "kafkaclient", servers)}
	c.cmd.Stderr, c.cmd.SysProcAttr = &c.stderr, &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	in, err := c.cmd.StdinPipe()
	must(t, err)
	out, err := c.cmd.StdoutPipe()
	must(t, err)
	c.in, c.out = in, bufio.NewScanner(out)
	c.out.Buffer(nil, 16<<20)
	must(t, c.cmd.Start())
	t.Cleanup(func() { _, _ = c.cmd.Process.Kill(), c.cmd.Wait() })
	return c
}

// call runs a command of KafkaClient.java, and returns its output.
func (c *Client) call(t testing.TB, words ...string) (lines []string) {
	t.Helper()
	_, err := fmt.Fprintln(c.in, strings.Join(words, " "))
	must(t, err)
	for c.out.Scan() {
		if c.out.Text() == "done" {
			return lines
		}
		lines = append(lines, c.out.Text())
	}
	_, _ = c.cmd.Process.Kill(), c.cmd.Wait()
	log := c.stderr.String()
	t.Fatalf("Kafka's client failed at %q:\n%s", words, log[max(0, len(log)-4000):])
	return nil
}

// CreateTopic creates a topic unless it exists, and waits for its leaders.
func (c *Client) CreateTopic(t testing.TB, name string, partitions int, settings ...string) {
	t.Helper()
	c.call(t, append([]string{"topic", name, strconv.Itoa(partitions)}, settings...)...)
}

// DeleteTopic deletes a topic, and waits until the broker no longer lists it.
func (c *Client) DeleteTopic(t testing.TB, name string) {
	t.Helper()
	c.call(t, "delete", name)
}

// Leader waits until all replicas of a topic are in sync, and returns the id of the broker that leads a partition.
func (c *Client) Leader(t testing.TB, topic string, partition int) int {
	t.Helper()
	id, err := strconv.Atoi(c.call(t, "leader", topic, strconv.Itoa(partition))[0])
	must(t, err)
	return id
}

// CreateUser stores a password for both SCRAM mechanisms.
func (c *Client) CreateUser(t testing.TB, user, password string) {
	t.Helper()
	c.call(t, "user", user, password)
}

// Allow adds an ACL, and waits until the broker has it. A name that ends in * is a prefix.
func (c *Client) Allow(t testing.TB, user, operation, resourceType, name string) {
	t.Helper()
	c.call(t, "allow", user, operation, resourceType, name)
}

// Await waits until a read_committed consumer has received count records of a topic.
func (c *Client) Await(t testing.TB, topic string, count int) {
	t.Helper()
	c.call(t, "await", topic, strconv.Itoa(count))
}

// Load keeps the records that Read would return in the JVM, and returns their number.
func (c *Client) Load(t testing.TB, topic string) int {
	t.Helper()
	count, err := strconv.Atoi(c.call(t, "load", topic)[0])
	must(t, err)
	return count
}

// Produce sends the first count loaded records with a new producer, which has acks=all and chooses their partitions.
func (c *Client) Produce(t testing.TB, topic string, count int, settings ...string) {
	t.Helper()
	c.call(t, append([]string{"produce", topic, strconv.Itoa(count)}, settings...)...)
}

// A Record is what a consumer receives.
type Record struct {
	Partition int
	Time      time.Time
	Key       []byte // nil if it is null
	Value     string
	Headers   map[string]string
}

// Read returns what a read_committed consumer receives of a topic, each partition in order. It waits for open transactions.
func (c *Client) Read(t testing.TB, topic string) (records []Record) {
	t.Helper()
	decode := func(field string) []byte {
		if field == "-" {
			return nil
		}
		data, err := hex.AppendDecode([]byte{}, []byte(field))
		must(t, err)
		return data
	}
	for _, line := range c.call(t, "read", topic) {
		fields := strings.Split(line, " ")
		partition, err := strconv.Atoi(fields[0])
		must(t, err)
		millis, err := strconv.ParseInt(fields[1], 10, 64)
		must(t, err)
		r := Record{partition, time.UnixMilli(millis), decode(fields[2]), string(decode(fields[3])), map[string]string{}}
		for header := range slices.Chunk(fields[4:], 2) {
			r.Headers[string(decode(header[0]))] = string(decode(header[1]))
		}
		records = append(records, r)
	}
	return records
}

func must(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

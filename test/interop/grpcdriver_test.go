//go:build interop

package interop

import (
	"encoding/json"
	"errors"
	"fmt"
	"path/filepath"
	"sync"
	"sync/atomic"
	"testing"
	"time"
)

const (
	// grpcWaitLimit bounds every wait of a gRPC scenario.
	grpcWaitLimit = 2 * time.Minute
	// grpcRequestTimeout replaces the SDKs' 3 s, which their own start can exceed on a busy machine.
	grpcRequestTimeout = 30 * time.Second
)

// A grpcSDK is one of Apache's gRPC clients.
type grpcSDK struct {
	name    string // also the argument of the script that runs its driver
	install func() (script string, err error)
}

var grpcSDKs = map[string]grpcSDK{
	"java":   {"grpc522", java},
	"python": scriptedSDK("python"),
	"node":   scriptedSDK("node"),
}

func scriptedSDK(name string) grpcSDK {
	return grpcSDK{name, sync.OnceValues(func() (string, error) {
		run := filepath.Join(here, "grpc", "run")
		return run, command(here, run, "install", name)
	})}
}

// A grpcMessage is a message as an SDK's user sees it.
type grpcMessage struct {
	ID           string            `json:"id,omitempty"`
	Topic        string            `json:"topic"`
	Body         string            `json:"body"`
	Tag          string            `json:"tag,omitempty"`
	Keys         []string          `json:"keys,omitempty"` // sorted
	Properties   map[string]string `json:"properties,omitempty"`
	MessageGroup string            `json:"messageGroup,omitempty"`
	DeliverAt    int64             `json:"deliverAt,omitempty"` // ms since 1970; Python sends whole seconds
	Priority     *int              `json:"priority,omitempty"`
	Attempt      int               `json:"attempt,omitempty"`
	Corrupted    bool              `json:"corrupted,omitempty"` // the body does not match its digest
}

// A driverCommand is a line of a driver's standard input. Op is one of:
//
//	producer, simple, push   start Client; a simple consumer long-polls for Seconds
//	send, prepare            send Message, the latter in a new transaction
//	commit, rollback         end the transaction of the message with the id Handle
//	recall                   recall the message of Topic with the recall handle Handle
//	receive                  receive up to Max messages, invisible for Seconds
//	ack, invisible           acknowledge the message with the id Handle, or hide it for Seconds
//	close                    stop Client
//	return                   end Callback with Result
type driverCommand struct {
	ID       int64       `json:"id"`
	Op       string      `json:"op"`
	Client   int64       `json:"client"`
	Endpoint string      `json:"endpoint"`
	User     string      `json:"user"`
	Password string      `json:"password"`
	Timeout  int         `json:"timeout"` // of requests, in seconds
	Topic    string      `json:"topic"`   // a new client may have several, separated by commas
	Group    string      `json:"group"`
	Filter   string      `json:"filter"`
	SQL      bool        `json:"sql"`
	Message  grpcMessage `json:"message"`
	Handle   string      `json:"handle"`
	Max      int         `json:"max"`
	Seconds  int         `json:"seconds"`
	Callback int64       `json:"callback"`
	Result   string      `json:"result"`
}

// A driverOutput is a line of a driver's standard output: the response to the command ID, or else a call of
// Client's message listener or transaction checker.
type driverOutput struct {
	ID, Callback, Client     int64
	Error, MessageID, Handle string
	Messages                 []grpcMessage
}

// Results of message listeners and transaction checkers.
const (
	consumeSuccess     = "SUCCESS"
	consumeFailure     = "FAILURE"
	resolutionCommit   = "COMMIT"
	resolutionRollback = "ROLLBACK"
	resolutionUnknown  = "TRANSACTION_RESOLUTION_UNSPECIFIED"
)

// A grpcDriver is a process that calls one SDK as it is told, for any number of concurrent clients.
type grpcDriver struct {
	language  string
	process   *process
	lastID    atomic.Int64 // of commands and clients
	responses sync.Map     // command id to chan driverOutput
	callbacks sync.Map     // client id to func(grpcMessage) string
	inputMu   sync.Mutex
}

func startGRPCDriver(t *testing.T, language string) *grpcDriver {
	t.Helper()
	sdk, home := grpcSDKs[language], t.TempDir()
	d := &grpcDriver{language: language, process: start(t, language, home, []string{"HOME=" + home}, program(t, sdk.install), sdk.name)}
	go func() {
		next := 0
		_ = d.process.await(time.Hour, "its end", func(lines []string) bool {
			for ; next < len(lines); next++ {
				d.dispatch(lines[next])
			}
			return false
		})
	}()
	return d
}

// dispatch passes a line of output to the command or the client that it is for. It does not block.
func (d *grpcDriver) dispatch(line string) {
	var out driverOutput
	if json.Unmarshal([]byte(line), &out) != nil {
		return // the SDK's own output
	}
	if response, ok := d.responses.LoadAndDelete(out.ID); ok {
		response.(chan driverOutput) <- out
	} else if callback, ok := d.callbacks.Load(out.Client); ok {
		go func() {
			result := callback.(func(grpcMessage) string)(out.Messages[0])
			_, _ = d.run(driverCommand{Op: "return", Callback: out.Callback, Result: result}) // fails only if the driver has ended
		}()
	}
}

// run executes a command and returns its response.
func (d *grpcDriver) run(c driverCommand) (driverOutput, error) {
	c.ID = d.lastID.Add(1)
	response := make(chan driverOutput, 1)
	d.responses.Store(c.ID, response)
	d.inputMu.Lock()
	err := json.NewEncoder(d.process.stdin).Encode(c)
	d.inputMu.Unlock()
	if err != nil {
		return driverOutput{}, err
	}
	select {
	case out := <-response:
		if out.Error != "" {
			return out, errors.New(out.Error)
		}
		return out, nil
	case <-d.process.ended:
		return driverOutput{}, fmt.Errorf("the driver has ended:\n%s", tail(d.process))
	case <-time.After(grpcWaitLimit):
		return driverOutput{}, errTime
	}
}

// A grpcClient is a producer or a consumer in a driver.
type grpcClient struct {
	t      *testing.T
	driver *grpcDriver
	id     int64
}

// open starts a client. callback is its message listener or transaction checker, and may be nil.
func (d *grpcDriver) open(t *testing.T, c driverCommand, callback func(grpcMessage) string) (grpcClient, error) {
	c.Client, c.Timeout = d.lastID.Add(1), int(grpcRequestTimeout/time.Second)
	if callback != nil {
		d.callbacks.Store(c.Client, callback)
	}
	_, err := d.run(c)
	return grpcClient{t, d, c.Client}, err
}

func (c grpcClient) try(command driverCommand) (driverOutput, error) {
	command.Client = c.id
	return c.driver.run(command)
}

// do executes a command that must succeed.
func (c grpcClient) do(command driverCommand) driverOutput {
	c.t.Helper()
	out, err := c.try(command)
	if err != nil {
		c.t.Fatalf("%s: %v", command.Op, err)
	}
	return out
}

// send sends the messages one by one, and returns them with their ids.
func (c grpcClient) send(messages ...grpcMessage) (sent []grpcMessage) {
	c.t.Helper()
	for _, m := range messages {
		m.ID = c.do(driverCommand{Op: "send", Message: m}).MessageID
		sent = append(sent, m)
	}
	return sent
}

// receive receives batches of up to batch messages until it has at least count. They stay invisible for the rest of the test.
func (c grpcClient) receive(count, batch int) (got []grpcMessage) {
	c.t.Helper()
	for began := time.Now(); len(got) < count; {
		if time.Since(began) > grpcWaitLimit {
			c.t.Fatalf("received %d of %d messages: %.200v", len(got), count, got)
		}
		got = append(got, c.do(driverCommand{Op: "receive", Max: batch, Seconds: 600}).Messages...)
	}
	return got
}

// consume receives and acknowledges at least count messages.
func (c grpcClient) consume(count int) (got []grpcMessage) {
	c.t.Helper()
	for len(got) < count {
		for _, m := range c.receive(1, 32) {
			c.do(driverCommand{Op: "ack", Handle: m.ID})
			got = append(got, m)
		}
	}
	return got
}

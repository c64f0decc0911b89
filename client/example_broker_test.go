package client_test

import (
	"context"
	"errors"
	"log"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"sync"
	"syscall"
	"time"

	"github.com/sluicemq/sluice/client"
	"github.com/sluicemq/sluice/client/admin"
	"github.com/sluicemq/sluice/internal/control"
	"github.com/sluicemq/sluice/internal/testing/testbin"
	"github.com/sluicemq/sluice/protocol"
)

// exampleTimeout ends an example that waits for a message that never arrives.
const exampleTimeout = time.Minute

// programDir holds the server's binary. TestMain creates and removes it.
var programDir string

// The examples start the server as a process. Importing it would put its dependencies into the go.sum of every
// program that uses the SDK.
var server = sync.OnceValues(func() (string, error) {
	program := testbin.Sluice
	program.Race = false // only the SDK is under test, and a second build of the server takes minutes
	return program.Build(programDir)
})

// startBroker runs a name server and a broker on loopback, and points NAMESRV_ADDR at them until stop is
// called. They have the topic "orders", which holds one message for each body, with the ordering key "alice".
func startBroker(bodies ...string) (stop func()) {
	binary, err := server()
	exitOnError(err)
	watchdog := time.AfterFunc(exampleTimeout, func() { panic("the example did not finish in " + exampleTimeout.String()) })
	dir, err := os.MkdirTemp("", "sluice-example-")
	exitOnError(err)
	namesrv, stopNamesrv := startRole(binary, dir, "namesrv", "namesrv.listen=127.0.0.1:0")
	broker, stopBroker := startRole(binary, dir, "broker", "broker.listen=127.0.0.1:0", "broker.vip_channel=false",
		"broker.namesrv=["+namesrv+"]", "broker.flush=async", "broker.delay_levels=1s",
		"broker.store.segment=1MiB", "broker.store.index=false", "broker.max_message=64KiB",
		"broker.transactions.timeout=100ms", "broker.transactions.check_interval=100ms")
	previous := os.Getenv("NAMESRV_ADDR")
	exitOnError(os.Setenv("NAMESRV_ADDR", namesrv))
	fillOrders(broker, bodies)
	return func() {
		exitOnError(errors.Join(os.Setenv("NAMESRV_ADDR", previous), stopBroker(), stopNamesrv(), os.RemoveAll(dir)))
		watchdog.Stop()
	}
}

// startRole runs a process with one role, and returns the address of that role's listener.
func startRole(binary, dir, role string, settings ...string) (address string, stop func() error) {
	data := filepath.Join(dir, role)
	process := exec.Command(binary, "run", "--set=data="+data, "--set=roles="+role, "--set=log.level=error")
	for _, setting := range settings {
		process.Args = append(process.Args, "--set="+setting)
	}
	process.Env, process.Stderr = []string{}, os.Stderr
	process.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	exitOnError(process.Start())
	socket := control.Client{Sockets: []string{filepath.Join(data, "control-"+role+".sock")}}
	var listeners map[string]string
	for socket.Call(context.Background(), http.MethodGet, "/v1/listeners", nil, &listeners) != nil {
		time.Sleep(5 * time.Millisecond)
	}
	return listeners[role], func() error { return errors.Join(process.Process.Signal(syscall.SIGTERM), process.Wait()) }
}

func fillOrders(broker string, bodies []string) {
	ctx := context.Background()
	c, err := client.Connect(ctx, client.Options{})
	exitOnError(err)
	topic := protocol.TopicConfig{TopicName: "orders", ReadQueueNums: 4, WriteQueueNums: 4, Perm: protocol.PermRead | protocol.PermWrite}
	exitOnError(admin.CreateTopic(ctx, c, broker, topic))
	for { // the broker registers the topic in the background
		if _, err := admin.Route(ctx, c, topic.TopicName); !errors.Is(err, client.ErrTopicNotFound) {
			exitOnError(err)
			break
		}
		time.Sleep(time.Millisecond)
	}
	p, err := c.NewProducer(client.ProducerOptions{Group: "setup"})
	exitOnError(err)
	for _, body := range bodies {
		_, err := p.Send(ctx, client.NewMessage(topic.TopicName, []byte(body), client.WithOrderingKey("alice")))
		exitOnError(err)
	}
	mustClose(c)
}

// mustClose closes a client, which drains its consumers and flushes its producers.
func mustClose(c *client.Client) { exitOnError(c.Close()) }

func exitOnError(err error) {
	if err != nil {
		log.Panic(err)
	}
}

package client_test

import (
	"context"
	"errors"
	"log"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/sluicemq/sluice/client"
	"github.com/sluicemq/sluice/client/clienttest"
	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/internal/testing/memnet"
	"github.com/sluicemq/sluice/protocol"
)

func TestForgottenRunIsNamedInTheError(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cluster := clienttest.NewOn(t, memnet.New(), 1, 1)
		c, err := client.New(client.Options{NameServers: cluster.NameServers(), Network: cluster.Network()})
		mustSucceed(t, err)
		_, sendErr := producer(t, c, client.ProducerOptions{}).Send(t.Context(), textMessage("orders", "a"))
		_, consumeErr := c.Consume(t.Context(), groupOptions(), new(deliveries).handle)
		push, err := client.NewPushConsumer(c, pushOptions(new(inbox).listen))
		mustSucceed(t, err)
		for name, err := range map[string]error{"Send": sendErr, "Consume": consumeErr, "PushConsumer.Run": push.Run(t.Context())} {
			if !errors.Is(err, client.ErrNotRunning) || !strings.Contains(err.Error(), "Client.Run") {
				t.Errorf("%s: got %v", name, err)
			}
		}
		mustSucceed(t, c.Close())
	})
}

func TestClosedClientRejectsCalls(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		_, c, p := consuming(t, 1, 1)
		fill(t, p, 0, 1)
		mustSucceed(t, errors.Join(c.Close(), c.Close()))
		_, sendErr := p.Send(t.Context(), textMessage("orders", "a"))
		_, consumeErr := c.Consume(t.Context(), groupOptions(), new(deliveries).handle)
		for _, err := range []error{sendErr, consumeErr, c.Run(t.Context())} {
			if !errors.Is(err, client.ErrClosed) {
				t.Errorf("got %v, want ErrClosed", err)
			}
		}
	})
}

func TestNameServersComeFromTheEnvironment(t *testing.T) {
	t.Setenv("NAMESRV_ADDR", " a:9876; b:9876,unix:/run/x.sock;")
	c, err := client.New(client.Options{})
	mustSucceed(t, err)
	if got := c.NameServers(); !slices.Equal(got, []string{"a:9876", "b:9876", "unix:/run/x.sock"}) {
		t.Errorf("got %q", got)
	}
}

func TestConnectNamesWhatIsWrong(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cluster := clienttest.NewOn(t, memnet.New(), 1, 1)
		connect := func(addr string) error {
			c, err := client.Connect(t.Context(), client.Options{NameServers: []string{addr}, Network: cluster.Network()})
			if err != nil {
				return err
			}
			return c.Close()
		}
		if err := connect("127.0.0.1:1"); !errors.Is(err, client.ErrUnavailable) {
			t.Errorf("no server: got %v", err)
		}
		if err := connect(cluster.Broker("broker-a").Addr()); err == nil || !strings.Contains(err.Error(), "not a name server") {
			t.Errorf("a broker: got %v", err)
		}
		reject(cluster, protocol.GetRouteInfoByTopic, protocol.NoPermission, "the signature does not fit")
		if err := connect(cluster.NameServers()[0]); !errors.Is(err, client.ErrDenied) {
			t.Errorf("wrong credentials: got %v", err)
		}
		reject(cluster, protocol.GetRouteInfoByTopic, protocol.NoPermission, "User:a has no permission to access Topic:TBW102")
		mustSucceed(t, connect(cluster.NameServers()[0]))
	})
}

func TestCloseWaitsForHandlersAndCommits(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cluster, c, p := consuming(t, 1, 1)
		fill(t, p, 0, 10)
		o := groupOptions()
		o.Concurrency = 3
		got := consume(t, c, o, func(ctx context.Context, _ *client.Message) error {
			time.Sleep(2 * time.Second)
			_, err := p.Send(ctx, textMessage("results", "done")) // the client must still work
			return err
		})
		time.Sleep(time.Second)
		mustSucceed(t, c.Close())
		got.expect(t, "0000", "0001", "0002")
		expectCommitted(t, cluster, 0, 3)
		if members := cluster.Broker("broker-a").Members("group"); len(members) > 0 {
			t.Errorf("the group still has %v", members)
		}
	})
}

func TestCloseInterruptsSlowHandlersAndReportsStuckOnes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cluster, c, p := consuming(t, 1, 1)
		fill(t, p, 0, 3)
		release := make(chan struct{})
		got := consume(t, c, groupOptions(), func(ctx context.Context, m *client.Message) error {
			switch string(m.Body) {
			case "0001":
				<-ctx.Done()
			case "0002":
				<-release
			}
			return ctx.Err()
		})
		synctest.Wait()
		if err := got.consumer.Close(); err == nil || !strings.Contains(err.Error(), "1 handlers have not returned") {
			t.Errorf("got %v", err)
		}
		expectCommitted(t, cluster, 0, 1)
		if members := cluster.Broker("broker-a").Members("group"); len(members) > 0 {
			t.Errorf("the stuck consumer keeps its queues: %v", members)
		}
		close(release)
		synctest.Wait()
		if n := cluster.Requests(protocol.ConsumerSendMsgBack); n > 0 {
			t.Errorf("%d interrupted messages were sent back as failures", n)
		}
	})
}

func TestCloseReportsAFailedCommit(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cluster, c, p := consuming(t, 1, 1)
		fill(t, p, 0, 3)
		reject(cluster, protocol.UpdateConsumerOffset, protocol.SystemBusy, "busy")
		got := consume(t, c, groupOptions(), nil)
		synctest.Wait()
		if err := got.consumer.Close(); !errors.Is(err, client.ErrBusy) {
			t.Errorf("got %v", err)
		}
	})
}

func TestInvalidMessageOptionsFailTheSend(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		_, _, p := consuming(t, 1, 1)
		for want, option := range map[string]client.MessageOption{
			"0x01":     client.WithTag("a\x02DELAY\x013"),
			"0x02":     client.WithOrderingKey("\x01"),
			"||":       client.WithTag("a||b"),
			"space":    client.WithKeys("a", "b c"),
			"reserved": client.WithProperty("DELAY", "3"),
			"no name":  client.WithProperty("", "x"),
			"negative": client.WithDelayLevel(-1),
		} {
			_, err := p.Send(t.Context(), client.NewMessage("orders", []byte("a"), option))
			if !errors.Is(err, client.ErrMessage) || !strings.Contains(err.Error(), want) {
				t.Errorf("got %v, want an error about %q", err, want)
			}
		}
	})
}

func TestHooksNestAndSeePanics(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cluster, _, p := consuming(t, 1, 1)
		fill(t, p, 0, 1)
		var calls []string
		hook := func(name string) client.Hook {
			return client.Hook{Consume: func(ctx context.Context, _ []*client.Message) (context.Context, func(error)) {
				calls = append(calls, name)
				return ctx, func(err error) { calls = append(calls, name+": "+err.Error()) }
			}}
		}
		c, _ := start(t, cluster, client.Options{Hooks: []client.Hook{hook("outer"), {}, hook("inner")}})
		got := consume(t, c, groupOptions(), func(context.Context, *client.Message) error { panic("boom") })
		synctest.Wait()
		mustSucceed(t, got.consumer.Close())
		if want := []string{"outer", "inner", "inner: handler panicked: boom", "outer: handler panicked: boom"}; !slices.Equal(calls, want) {
			t.Errorf("got %q, want %q", calls, want)
		}
	})
}

func TestConnectLogsWarningsByDefault(t *testing.T) {
	out := new(fixture.Log)
	defer log.SetOutput(log.Writer())
	log.SetOutput(out) // where slog.Default writes
	synctest.Test(t, func(t *testing.T) {
		cluster, _, _ := consuming(t, 1, 1)
		c, err := client.Connect(t.Context(), client.Options{NameServers: cluster.NameServers(), Network: cluster.Network()})
		mustSucceed(t, err)
		o := groupOptions()
		o.Subscriptions = append(o.Subscriptions, client.Subscription{Topic: "misspelt"})
		consume(t, c, o, nil)
		mustSucceed(t, c.Close())
	})
	if text := out.String(); !strings.Contains(text, "misspelt") || strings.Contains(text, "INFO") {
		t.Errorf("want only a warning about the topic:\n%s", text)
	}
}

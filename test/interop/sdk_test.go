//go:build interop

package interop

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	goclient "github.com/sluicemq/sluice/client"
	"github.com/sluicemq/sluice/client/admin"
	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/test/sdk"
)

// TestSDKAgainstApache runs all scenarios of the behaviour suite at once against one broker.
func TestSDKAgainstApache(t *testing.T) {
	fixture.Slow(t)
	t.Parallel()
	cert, key := fixture.Certificate(t)
	env := []string{"SERVERS=apache540", "JAVA_TOOL_OPTIONS=-XX:TieredStopAtLevel=1 -Dtls.test.mode.enable=false -Dtls.server.certPath=" + cert + " -Dtls.server.keyPath=" + key}
	c := startApacheWith(t, env, t.TempDir(),
		"messageDelayLevel="+sdk.DelayLevels, "recallMessageEnable=true", "brokerFastFailureEnable=false", "authenticationEnabled=true",
		"authenticationMetadataProvider=org.apache.rocketmq.auth.authentication.provider.LocalAuthenticationMetadataProvider",
		fmt.Sprintf(`initAuthenticationUser={"username":%q,"password":%q}`, sdk.User, sdk.Password))
	target := sdk.Target{Options: goclient.Options{NameServers: []string{c.namesrv}}, Certificate: cert}
	var scenarios sync.WaitGroup // t.Parallel would limit them to the number of cores
	for _, s := range sdk.Scenarios() {
		scenarios.Go(func() { t.Run(s.Name, func(t *testing.T) { s.Run(t, target) }) })
	}
	scenarios.Wait()
}

func connectSDK(t *testing.T, namesrv, namespace string) *goclient.Client {
	t.Helper()
	connected, err := goclient.Connect(t.Context(), goclient.Options{
		NameServers: []string{namesrv}, Namespace: namespace, CallTimeout: time.Minute, StopTimeout: time.Minute,
	})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := connected.Close(); err != nil {
			t.Error(err)
		}
	})
	return connected
}

func newSDKProducer(t *testing.T, c *goclient.Client) *goclient.Producer {
	t.Helper()
	p, err := goclient.NewProducer(c, goclient.ProducerOptions{Group: "sdk", Timeout: time.Minute})
	if err != nil {
		t.Fatal(err)
	}
	return p
}

// createSDKTopic creates a topic and returns its queues once the name server knows them.
func createSDKTopic(t *testing.T, c *cluster, through *goclient.Client, topic string, n int32) (queues []goclient.Queue) {
	t.Helper()
	err := admin.CreateTopic(t.Context(), through, c.brokerAddr(t), protocol.TopicConfig{
		TopicName: topic, ReadQueueNums: n, WriteQueueNums: n, Perm: 6, TopicFilterType: "SINGLE_TAG",
	})
	if err == nil {
		err = eventually(bootTime, func(ctx context.Context) (err error) {
			queues, err = through.Queues(ctx, topic)
			return err
		})
	}
	if err != nil {
		t.Fatal(err)
	}
	return queues
}

// consumeSDK starts a consumer at the first offset of a topic.
func consumeSDK(t *testing.T, c *goclient.Client, group, topic string, handle func(context.Context, *goclient.Message) error) *goclient.Consumer {
	t.Helper()
	consumer, err := c.Consume(t.Context(), goclient.ConsumerOptions{
		Group: group, Subscriptions: []goclient.Subscription{{Topic: topic}}, FromWhere: goclient.FromFirst,
	}, handle)
	if err != nil {
		t.Fatal(err)
	}
	return consumer
}

// logBodies is a handler that writes each body as a line.
func logBodies(log io.Writer) func(context.Context, *goclient.Message) error {
	return func(_ context.Context, m *goclient.Message) error {
		_, err := fmt.Fprintf(log, "%s\n", m.Body)
		return err
	}
}

// TestSDKWithJava checks the conventions that the SDK shares with Apache's client and tools.
func TestSDKWithJava(t *testing.T) {
	t.Parallel()
	c := startSluiceCluster(t)
	requestsWithJava(t, c)
	t.Run("namespace", func(t *testing.T) { sharedNamespace(t, c) })
	t.Run("mqadmin", func(t *testing.T) { administerSDK(t, c) })
}

func TestSDKWithJavaAtApache(t *testing.T) {
	fixture.Slow(t)
	t.Parallel()
	c := startApache(t)
	requestsWithJava(t, c)
	t.Run("namespace", func(t *testing.T) { sharedNamespace(t, c) })
	t.Run("mqadmin", func(t *testing.T) { administerSDK(t, c) })
}

// requestsWithJava sends requests in both directions, directly and through a sidecar.
func requestsWithJava(t *testing.T, c *cluster) {
	edge := startSidecar(t, fmt.Sprintf("{kind: rocketmq, namesrv: [%s]}", c.namesrv))
	t.Run("Java requests", func(t *testing.T) { javaRequests(t, c, c.namesrv, edge.rocketmq) })
	t.Run("Java replies", func(t *testing.T) { javaReplies(t, c, c.namesrv, edge.rocketmq) })
}

// javaRequests has a Java producer at each name server send requests to a Go consumer at c.
func javaRequests(t *testing.T, c *cluster, nameServers ...string) {
	const topic = "JavaRequests"
	replier := connectSDK(t, c.namesrv, "")
	createSDKTopic(t, c, replier, topic, 2)
	p := newSDKProducer(t, replier)
	consumeSDK(t, replier, "go-repliers", topic, func(ctx context.Context, m *goclient.Message) error {
		return p.Reply(ctx, m, append([]byte("re: "), m.Body...))
	})
	for _, namesrv := range nameServers {
		requester := java540.start(t, "request", "--namesrv", namesrv, "--topic", topic, "--count", "3", "--timeout", "60000")
		if err := requester.wait(4 * time.Minute); err != nil {
			t.Fatalf("%v\n%s", err, tail(requester))
		}
		got := slices.DeleteFunc(requester.lines(), func(line string) bool { return !strings.HasPrefix(line, "re: ") })
		if !slices.Equal(got, []string{"re: question 0", "re: question 1", "re: question 2"}) {
			t.Errorf("got the replies %q through %s", got, namesrv)
		}
	}
}

// javaReplies has a Go producer at each name server send a request to a Java consumer at c.
func javaReplies(t *testing.T, c *cluster, nameServers ...string) {
	const topic = "JavaReplies"
	createSDKTopic(t, c, connectSDK(t, c.namesrv, ""), topic, 2)
	replier := java540.start(t, "reply", "--namesrv", c.namesrv, "--topic", topic)
	if err := replier.awaitText(bootTime, "# started"); err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
	defer cancel()
	for _, namesrv := range nameServers {
		reply, err := newSDKProducer(t, connectSDK(t, namesrv, "")).Request(ctx, goclient.NewMessage(topic, []byte("question")))
		if err != nil || string(reply.Body) != "re: question" {
			t.Fatalf("got the reply %v and the error %v through %s\n%s", reply, err, namesrv, tail(replier))
		}
	}
}

// sharedNamespace: both clients give a topic and a group in a namespace the same wire names.
func sharedNamespace(t *testing.T, c *cluster) {
	where := []string{"--namesrv", c.namesrv, "--namespace", "tenant", "--topic", "Shared"}
	java540.produce(t, where...)
	tenant, log := connectSDK(t, c.namesrv, "tenant"), new(fixture.Log)
	consumer := consumeSDK(t, tenant, "both", "Shared", logBodies(log))
	log.Wait(t, string(body(0)))
	if err := consumer.Close(); err != nil {
		t.Fatal(err)
	}
	sent, err := newSDKProducer(t, tenant).Send(t.Context(), goclient.NewMessage("Shared", []byte("from Go")))
	if err != nil {
		t.Fatal(err)
	}
	if got := java540.consume(t, 1, append(where, "--group", "both")...); len(got) != 1 || got[0].id != sent.MessageID {
		t.Errorf("the Java member got %+v, want only %s", got, sent.MessageID)
	}
}

// administerSDK: mqadmin shows a Go consumer's state, passes it a message and resets its offset.
func administerSDK(t *testing.T, c *cluster) {
	member, log := connectSDK(t, c.namesrv, ""), new(fixture.Log)
	createSDKTopic(t, c, member, "Managed", 1)
	consumeSDK(t, member, "managed", "Managed", logBodies(log))
	sent, err := newSDKProducer(t, member).Send(t.Context(), goclient.NewMessage("Managed", []byte("m")))
	if err != nil {
		t.Fatal(err)
	}
	log.Wait(t, "m\n")

	tool := start(t, "mqadmin", t.TempDir(), []string{"CLIENT_HOME=" + t.TempDir()}, program(t, java), "admins")
	_, err = fmt.Fprintf(tool.stdin, `consumerStatus -n %[1]s -g managed -i %[2]s
queryMsgById -n %[1]s -t Managed -i %[3]s -g managed -d %[2]s
resetOffsetByTime -n %[1]s -g managed -t Managed -s 0
`, c.namesrv, member.ID(), sent.OffsetID)
	if err := errors.Join(err, tool.stdin.Close(), tool.wait(4*time.Minute)); err != nil {
		t.Fatalf("%v\n%s", err, tail(tool))
	}
	output := strings.Join(tool.lines(), "\n")
	for _, want := range []string{"CONSUME_PASSIVELY", "Topic: Managed", "ProcessQueueInfo [commitOffset=", "consumeResult=CR_SUCCESS"} {
		if !strings.Contains(output, want) || strings.Contains(output, "Exception") {
			t.Fatalf("want %q and no exception from mqadmin:\n%s", want, output)
		}
	}
	log.Wait(t, "m\nm\nm\n")
}

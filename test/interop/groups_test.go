//go:build interop

package interop

import (
	"context"
	"fmt"
	"os/exec"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/protocol/signature"
	"github.com/sluicemq/sluice/remoting"
)

// An operator runs sluice commands against a cluster as its administrator.
type operator struct {
	t            *testing.T
	namesrv, key string
}

// try runs a command, and checks its exit code and its output without regard to spacing.
func (o operator) try(line string, code int, texts ...string) (string, error) {
	args := append(strings.Fields(line), "-n", o.namesrv, "--timeout", "1m", "--access-key", "admin", "--secret-key-file", o.key)
	cmd := exec.CommandContext(o.t.Context(), program(o.t, sluice), args...)
	raw, err := cmd.CombinedOutput()
	out := strings.Join(strings.Fields(string(raw)), " ")
	if cmd.ProcessState.ExitCode() != code || strings.Contains(out, "-secret") ||
		slices.ContainsFunc(texts, func(text string) bool { return !strings.Contains(out, text) }) {
		return out, fmt.Errorf("sluice %s: want exit code %d, %q and no password; have %v and\n%s", line, code, texts, err, raw)
	}
	return out, nil
}

func (o operator) run(line string, code int, texts ...string) string {
	o.t.Helper()
	out, err := o.try(line, code, texts...)
	if err != nil {
		o.t.Fatal(err)
	}
	return out
}

func (o operator) await(line, text string) {
	o.t.Helper()
	if err := eventually(bootTime, func(context.Context) error {
		_, err := o.try(line, 0, text)
		if err != nil {
			time.Sleep(10 * pollTime) // each attempt starts a process
		}
		return err
	}); err != nil {
		o.t.Fatal(err)
	}
}

// TestOperatorCommandsAtApache runs the topic, group, cluster, user and acl commands against Apache's servers, with Java consumers.
func TestOperatorCommandsAtApache(t *testing.T) {
	fixture.Slow(t)
	t.Parallel()
	dir := t.TempDir()
	c := startApacheWith(t, []string{"SERVERS=apache540", "JAVA_TOOL_OPTIONS=-XX:TieredStopAtLevel=1"}, dir,
		"brokerFastFailureEnable=false", "longPollingEnable=false", // a long poll would postpone a reset by 15 s
		"authenticationEnabled=true", "authorizationEnabled=true",
		"authenticationMetadataProvider=org.apache.rocketmq.auth.authentication.provider.LocalAuthenticationMetadataProvider",
		"authorizationMetadataProvider=org.apache.rocketmq.auth.authorization.provider.LocalAuthorizationMetadataProvider",
		`initAuthenticationUser={"username":"admin","password":"admin-secret"}`)
	o := operator{t, c.namesrv, writeConfig(t, dir, "admin.key", "admin-secret\n")}
	o.run("cluster list", 0, "DefaultCluster broker-a 0 master 127.0.0.1:", " 5.4.0 ")
	o.run("topic create orders --queues 1", 0)
	o.await("route orders", "broker-a")
	changeTopic(o)

	o.run("user create shop --password-file "+writeConfig(t, dir, "shop.key", "old-secret\n"), 0, "created")
	o.run("user update shop --password-file "+writeConfig(t, dir, "shop.key", "shop-secret\n"), 0, "updated")
	o.run("user list --json", 0, `"name": "shop", "super": false, "enabled": true`)
	o.run("acl grant shop Topic:orders* Group:billing --actions sub", 0, "rules saved")
	o.run("acl grant shop Topic:orders* --actions pub", 0, "rules saved")
	o.run("acl grant shop * --actions all --deny --from 10.0.0.0/8", 0, "rules saved")
	o.run("acl list shop", 0, "shop * Deny All 10.0.0.0/8", "Group:billing Allow Sub", "Topic:orders* Allow Pub,Sub")

	for _, command := range []string{"describe", "lag", "delete", "reset --topic orders --to latest", "dlq list", "dlq redeliver"} {
		o.run("group "+command+" biling", 1, "does not exist")
	}
	o.run("group create billing", 0, "created")
	operateJavaGroup(o)
	awaitHeldPulls(t, c.brokerAddr(t))
	o.run("group delete billing --yes", 0, "%RETRY%billing,%DLQ%billing yes")
	if out := o.run("group list", 0) + o.run("topic list --system", 0); strings.Contains(out, "bil") {
		t.Errorf("a deleted or misspelt group exists: %s", out)
	}

	o.run("acl revoke shop *", 0, "rules deleted")
	o.run("acl revoke shop --all", 0, "rules deleted")
	o.run("acl list --json", 0, "[]")
	o.run("user update shop --enabled=false", 0, "updated")
	o.run("user list", 0, "shop no no broker-a")
	o.run("user delete shop", 0, "deleted")
	o.run("user delete shop", 1, "does not exist")
}

// awaitHeldPulls returns when Apache's broker has released the pulls that it holds. It runs each again at its timeout,
// also for a consumer that has gone, and that creates a deleted group again. The first pull here times out no earlier
// than those, and the second in a later pass of the broker's timer.
func awaitHeldPulls(t *testing.T, broker string) {
	t.Helper()
	admin := remoting.ClientOptions{Signer: signature.NewSigner(signature.Credentials{AccessKey: "admin", SecretKey: "admin-secret"})}
	ctx, cancel := context.WithTimeout(t.Context(), bootTime)
	defer cancel()
	for range 2 {
		response, err := callOnce(ctx, admin, broker, protocol.NewRequest(protocol.PullMessage, &protocol.PullMessageRequest{
			ConsumerGroup: []byte("audit"), Topic: []byte("orders"), QueueOffset: 4, MaxMsgNums: 1,
			SysFlag: protocol.PullSuspend | protocol.PullSubscription, Subscription: []byte("*"), SuspendTimeoutMillis: 1000,
		}, nil))
		if err != nil {
			t.Fatal(err)
		}
		if protocol.ResponseCode(response.Code) != protocol.PullNotFound {
			t.Fatalf("a pull at the end of the queue: %s", describe(response))
		}
	}
}

// changeTopic checks that a change keeps the settings that it does not name, and hides no unread message.
func changeTopic(o operator) {
	o.run("topic update stock --queues 2", 1, "does not exist")
	o.run("topic create stock --queues 16", 0, "16 queues, rw")
	o.run("topic create stock --perm r", 0, "16 queues, r")
	o.run("topic create stock --json", 0, `"read_queues": 16, "write_queues": 16, "perm": "r", "created": false`)
	o.run("topic update stock --queues 2 --perm rw", 0, "2 queues, rw")
	o.await("topic list", "stock")
	o.await("route stock", " 2 2 rw")
	java540.produce(o.t, "--namesrv", o.namesrv, "--topic", "stock", "--access-key", "admin", "--secret-key", "admin-secret", "--count", "4")
	o.run("group create audit", 0, "created")
	o.run("group reset audit --topic stock --to earliest", 0, "Reset 2 of 2 queues")
	o.await("group lag audit", "Lag: 4,")
	o.run("topic update stock --queues 1", 1, "would hide 2 messages", "nothing was changed")
	o.run("topic update stock --write-queues 1", 0, "2 read and 1 write queues, rw")
	o.run("group reset audit --to latest --yes", 0, "skips 4")
	o.run("topic update stock --read-queues 1", 0, "1 queues, rw")
	o.await("route stock", " 1 1 rw")
}

// operateJavaGroup redelivers dead letters to a running Java consumer, and resets its group online and offline.
func operateJavaGroup(o operator) {
	const count = 4
	t := o.t
	shop := []string{"--namesrv", o.namesrv, "--topic", "orders", "--access-key", "shop", "--secret-key", "shop-secret"}
	sent := java540.produce(t, append(shop, "--count", fmt.Sprint(count), "--tags", "paid")...)
	// The first delivery of each message fails, and makes it a dead letter.
	consumer := java540.start(t, "consume", append(shop, "--group", "billing", "--fail", "1", "--retries", "0", "--stay", "true", "--timeout", "600")...)
	awaitRound := func(round int) {
		t.Helper()
		if err := consumer.await(bootTime, "deliveries", func(lines []string) bool { return len(deliveries(t, lines)) >= round*count }); err != nil {
			t.Fatalf("round %d: %v\n%s", round, err, tail(consumer))
		}
		got := deliveries(t, consumer.lines())[(round-1)*count:]
		for n, s := range sent {
			if len(got) != count || !slices.ContainsFunc(got, func(r received) bool {
				return r.id == s.id && r.key == s.key && r.tag == "paid" && r.digest == digest(body(n)) && r.retries == 0
			}) {
				t.Fatalf("round %d: want %+v once among %d first attempts, have %+v", round, s, count, got)
			}
		}
	}
	awaitRound(1)
	o.await("group list", "billing push 1 0 0 4 orders")
	o.run("group describe billing", 0, "JAVA", "orders TAG *", "orders broker-a 0 0 4 4 0")
	o.run("group dlq redeliver billing --id "+sent[2].id, 0, "1 redelivered")
	o.run("group dlq redeliver billing --id "+sent[2].id, 1, "no waiting dead letter")
	o.run("topic create %DLQ%billing --queues 1 --perm w", 0) // as older brokers create it
	o.run("group dlq list billing", 0, sent[0].id, sent[3].id)
	o.run("group dlq redeliver billing", 0, "3 redelivered")
	o.run("group dlq redeliver billing", 0, "0 redelivered")
	awaitRound(2)

	o.run("group reset billing --to -1h", 0, "orders broker-a 0 4 0 0 4 yes")
	awaitRound(3)
	o.await("group lag billing", "Lag: 0, retries: 0")
	consumer.kill()
	o.await("group list", "billing offline")
	o.run("group reset billing --topic orders --to 1", 0, "repeats 3")
	o.run("group lag billing", 0, "orders broker-a 0 0 4 1 3")
	o.run("group reset billing --to latest --dry-run", 0, "would skip 3")
	o.run("group lag", 0, "billing orders 3")
}

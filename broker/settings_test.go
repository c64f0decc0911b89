package broker

import (
	"context"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/sluicemq/sluice/broker/transaction"
	"github.com/sluicemq/sluice/namesrv"
	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/remoting"
	"github.com/sluicemq/sluice/spool"
)

func (p *peer) config() map[string]string {
	p.t.Helper()
	values, err := protocol.ParseJavaProperties(p.must(protocol.GetBrokerConfig, nil, nil).Body)
	if err != nil {
		p.t.Fatal(err)
	}
	return values
}

// set changes settings as mqadmin does.
func (p *peer) set(properties string) {
	p.t.Helper()
	p.must(protocol.UpdateBrokerConfig, nil, []byte(properties))
}

// TestSettingsChangeWhileRunning: each setting takes effect at once, and after a restart.
func TestSettingsChangeWhileRunning(t *testing.T) { simulate(t, testSettingsChangeWhileRunning) }

func testSettingsChangeWhileRunning(t *testing.T) {
	dir := t.TempDir()
	e := start(t, dir, nil)
	e.createTopic("t", 1)
	for i := range 3 {
		e.mustSend("t", 0, "", string(rune('a'+i)))
	}
	version := e.configVersion()
	e.set("maxTransferCountOnMessageInMemory=2\nfileReservedTime=100\ndiskMaxUsedSpaceRatio=70")
	e.set("autoCreateTopicEnable=false\ntransactionTimeOut=7000\ntransactionCheckInterval=500\ntransactionCheckMax=3")
	e.set("autoCreateSubscriptionGroup=false")
	if now := e.configVersion(); now.Counter != version.Counter+3 {
		t.Errorf("version %v after three changes, was %v", now, version)
	}
	check := func(e *engine) {
		t.Helper()
		for name, want := range map[string]string{
			"maxTransferCountOnMessageInMemory": "2", "fileReservedTime": "100", "diskMaxUsedSpaceRatio": "70",
			"autoCreateTopicEnable": "false", "autoCreateSubscriptionGroup": "false", "defaultTopicQueueNums": "8",
			"transactionTimeOut": "7000", "transactionCheckInterval": "500", "transactionCheckMax": "3",
		} {
			if got := e.config()[name]; got != want {
				t.Errorf("%s is %q, want %q", name, got, want)
			}
		}
		if r := e.spool.Retention(); r != (spool.Retention{MaxAge: 100 * time.Hour, MaxUsed: 70}) {
			t.Errorf("retention %+v", r)
		}
		if l := e.broker.transactions.Limits(); l != (transaction.Limits{Timeout: 7 * time.Second, CheckInterval: 500 * time.Millisecond, MaxChecks: 3}) {
			t.Errorf("questions about transactions: %+v", l)
		}
		e.want(e.send("new", 0, "", "x"), protocol.TopicNotExist)
		e.want(e.call(protocol.GetTopicConfig, &protocol.TopicRequest{Topic: message.TopicAutoCreate}, nil), protocol.TopicNotExist)
		h := pullHeader("t", 0, 0, "*", 0)
		h.ConsumerGroup = []byte("new")
		e.want(e.call(protocol.PullMessage, h, nil), protocol.SubscriptionGroupNotExist)
	}
	check(e)
	e.stop()
	e = start(t, dir, nil)
	check(e)
	e.set("autoCreateTopicEnable=true\ndefaultTopicQueueNums=3\nautoCreateSubscriptionGroup=true")
	e.mustSend("new", 0, "", "x")
	var template protocol.TopicConfig
	e.unmarshal(e.must(protocol.GetTopicConfig, &protocol.TopicRequest{Topic: message.TopicAutoCreate}, nil), &template)
	if template.WriteQueueNums != 3 {
		t.Errorf("the template has %d queues", template.WriteQueueNums)
	}
	if got := e.pull(pullHeader("t", 0, 0, "*", 0)); len(got.messages) != 2 {
		t.Errorf("%d messages in one answer, want 2", len(got.messages))
	}
}

func (p *peer) configVersion() (v protocol.DataVersion) {
	p.t.Helper()
	var h protocol.GetBrokerConfigResponse
	p.decode(p.must(protocol.GetBrokerConfig, nil, nil), &h)
	if err := protocol.Unmarshal([]byte(h.Version), &v); err != nil {
		p.t.Fatal(err)
	}
	return v
}

// TestDangerousSettingsAreRefused (fault F58): nothing that names a path, an address or a
// program can be changed, however it is written, and what stands beside it does not change
// either.
func TestDangerousSettingsAreRefused(t *testing.T) { simulate(t, testDangerousSettingsAreRefused) }

func testDangerousSettingsAreRefused(t *testing.T) {
	dir := t.TempDir()
	e := start(t, dir, nil)
	before, files := e.config(), configFiles(t, dir)
	for _, line := range []string{
		"configBlackList=", "brokerConfigPath=/etc/passwd", "rocketmqHome=/tmp", "RocketmqHome=/tmp", " rocketmqHome = /tmp",
		`\u0072ocketmqHome=/tmp`, "rocketmq\\\n  Home=/tmp", "filterServerNums=1", "storePathRootDir=/tmp", "storePathCommitLog=/tmp",
		"namesrvAddr=10.0.0.1:9876", "brokerIP1=10.0.0.1", "maxMessageSize=1", "nonsense=1",
	} {
		answer := e.call(protocol.UpdateBrokerConfig, nil, []byte("defaultTopicQueueNums=3\n"+line+"\nautoCreateTopicEnable=false"))
		if answer.ResponseCode() != protocol.NoPermission {
			t.Errorf("%q: code %d %q", line, answer.Code, answer.Remark)
		}
	}
	for _, line := range []string{"defaultTopicQueueNums=many", "defaultTopicQueueNums=0", "brokerPermission=7", "fileReservedTime=-1", "autoCreateTopicEnable=TRUE", `autoCreateTopicEnable=\u12`} {
		answer := e.call(protocol.UpdateBrokerConfig, nil, []byte("notifyConsumerIdsChangedEnable=false\n"+line))
		if answer.ResponseCode() != protocol.InvalidParameter {
			t.Errorf("%q: code %d %q", line, answer.Code, answer.Remark)
		}
	}
	for name, value := range e.config() {
		if before[name] != value {
			t.Errorf("%s has become %q", name, value)
		}
	}
	for path, text := range configFiles(t, dir) {
		if files[path] != text {
			t.Errorf("%s has changed", path)
		}
	}
	if answer := e.call(protocol.UpdateBrokerConfig, nil, []byte("configBlackList=")); !strings.HasPrefix(answer.Remark, "Can not update config in black list.") {
		t.Errorf("remark %q", answer.Remark)
	}
	e.must(protocol.UpdateBrokerConfig, nil, nil)
}

// A broker that may not be written to tells name servers so, and takes what producers that
// have not heard of it still send, but for topics whose order would suffer.
func TestBrokerPermissionDrainsTheBroker(t *testing.T) {
	simulate(t, testBrokerPermissionDrainsTheBroker)
}

func testBrokerPermissionDrainsTheBroker(t *testing.T) {
	ns := startNameServer(t)
	e := start(t, t.TempDir(), func(o *Options, _ *spool.Options) { o.NameServers = []string{ns} })
	e.createTopic("t", 2)
	ordered := topicHeader("ordered", 1)
	ordered.Order = true
	e.must(protocol.UpdateAndCreateTopic, ordered, nil)
	names := connect(t, ns)
	perms := func() (perms [2]int32) {
		for i, topic := range []string{"t", "ordered"} {
			answer := names.call(protocol.GetRouteInfoByTopic, &protocol.GetRouteInfoRequest{Topic: topic}, nil)
			if answer.ResponseCode() == protocol.Success {
				var route protocol.TopicRouteData
				names.unmarshal(answer, &route)
				perms[i] = route.QueueDatas[0].Perm
			}
		}
		return perms
	}
	eventually(t, "both topics can be written", func() bool { return perms() == [2]int32{6, 6} })
	e.set("brokerPermission=4")
	eventually(t, "they can only be read", func() bool { return perms() == [2]int32{4, 4} })
	e.mustSend("t", 0, "", "late")
	e.want(e.send("ordered", 0, "", "late"), protocol.NoPermission)
	e.createTopic("new", 1)
	e.set("brokerPermission=2")
	eventually(t, "they can only be written", func() bool { return perms() == [2]int32{2, 2} })
	if got := e.pull(pullHeader("t", 0, 0, "*", 0)); got.code != protocol.NoPermission {
		t.Errorf("a pull is answered with %v", got.code)
	}
	e.set("brokerPermission=6")
	eventually(t, "all is as before", func() bool { return perms() == [2]int32{6, 6} })
}

// TestTemplateLeavesTheNameServer (fault F60): clients find a route for new topics by that of the
// template, so it must not outlive the setting.
func TestTemplateLeavesTheNameServer(t *testing.T) { simulate(t, testTemplateLeavesTheNameServer) }

func testTemplateLeavesTheNameServer(t *testing.T) {
	ns := startNameServer(t)
	e := start(t, t.TempDir(), func(o *Options, _ *spool.Options) {
		o.NameServers, o.registerInterval = []string{ns}, 50*time.Millisecond
	})
	names := connect(t, ns)
	routed := func() bool {
		h := &protocol.GetRouteInfoRequest{Topic: message.TopicAutoCreate}
		return names.call(protocol.GetRouteInfoByTopic, h, nil).ResponseCode() == protocol.Success
	}
	eventually(t, "the template has a route", routed)
	e.set("autoCreateTopicEnable=false")
	eventually(t, "it has none", func() bool { return !routed() })
	e.set("autoCreateTopicEnable=true")
	eventually(t, "it has one again", routed)
}

// startNameServer runs the real one: it decides by versions what it takes.
func startNameServer(t *testing.T) (addr string) {
	t.Helper()
	n, err := namesrv.New(namesrv.Options{Listen: "127.0.0.1:0", Server: remoting.ServerOptions{Network: network}})
	if err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(context.Background())
	var running sync.WaitGroup
	running.Go(func() {
		if err := n.Run(ctx); err != nil {
			t.Errorf("name server: %v", err)
		}
	})
	t.Cleanup(func() { cancel(); running.Wait() })
	return n.Addr().String()
}

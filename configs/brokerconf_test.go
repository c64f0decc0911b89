package configs

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"
)

// loadBrokerConf loads a broker.conf of the given lines.
func loadBrokerConf(t *testing.T, text string) (*Config, error) {
	t.Helper()
	file := filepath.Join(t.TempDir(), "broker.conf")
	if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	return Loader{File: file}.Load()
}

func TestBrokerConfIsUnderstood(t *testing.T) {
	c, err := loadBrokerConf(t, `# the file of a broker of Apache's
brokerClusterName = ProductionCluster
brokerName=broker-b
brokerId: 0
namesrvAddr=10.0.0.1:9876;\
            10.0.0.2:9876
brokerIP1=10.0.0.3
listenPort=11911
storePathRootDir=/srv/store
storePathCommitLog=/srv/store/commitlog
deleteWhen=04
fileReservedTime=48
diskMaxUsedSpaceRatio=88
brokerRole=ASYNC_MASTER
flushDiskType=ASYNC_FLUSH
flushIntervalCommitLog=1000
mappedFileSizeCommitLog=536870912
maxMessageSize=65536
autoCreateTopicEnable=false
defaultTopicQueueNums=16
messageIndexEnable=false
messageDelayLevel=1s 2m
timerMaxDelaySec=259200
recallMessageEnable=false
enablePropertyFilter=false
sendMessageThreadPoolNums=16
`)
	if err != nil {
		t.Fatal(err)
	}
	b := &c.Broker
	have := fmt.Sprint(c.Roles, b.Cluster, b.Name, b.ID, b.Namesrv, b.Listen, b.Advertise, b.Store.Dir, b.Store.MaxAge, b.Store.MaxUsed,
		b.Flush, b.FlushInterval, b.Store.Segment, b.MaxMessage, b.AutoCreateTopic, b.DefaultQueues, b.Store.Index,
		b.DelayLevels, b.MaxDelay, b.Recall, b.PropertyFilter)
	want := fmt.Sprint([]string{"broker"}, "ProductionCluster", "broker-b", 0, []string{"10.0.0.1:9876", "10.0.0.2:9876"},
		"0.0.0.0:11911", "10.0.0.3:11911", "/srv/store", Duration(48*time.Hour), 88,
		"async", Duration(time.Second), 512*Size(1<<20), Size(65536), false, 16, false,
		"1s 2m", Duration(72*time.Hour), false, false)
	if have != want {
		t.Errorf("have %s\nwant %s", have, want)
	}
	if at := c.Origin("broker.store.max_age"); at.Line != 12 {
		t.Errorf("fileReservedTime comes from %v", at)
	}
	if n := c.Notes(); len(n) != 1 || !strings.Contains(n[0], "broker.conf:26: sendMessageThreadPoolNums") {
		t.Errorf("notes %q", n)
	}
}

// A file that says little listens on this machine alone and flushes every message.
func TestEmptyBrokerConfIsSafe(t *testing.T) {
	c, err := loadBrokerConf(t, "flushIntervalCommitLog=1000\n")
	if err != nil {
		t.Fatal(err)
	}
	if c.Broker.Listen != "127.0.0.1:10911" || c.Broker.Flush != FlushSync || len(c.Notes()) != 1 {
		t.Errorf("listens on %s, flush: %s, notes %q", c.Broker.Listen, c.Broker.Flush, c.Notes())
	}
}

// TestBrokerConfNamesUsers: the keys of Apache's access control mean what they say.
func TestBrokerConfNamesUsers(t *testing.T) {
	c, err := loadBrokerConf(t, `authenticationEnabled=true
authorizationEnabled=true
initAuthenticationUser={"username":"admin","password":"first-secret"}
innerClientAuthenticationCredentials={"accessKey":"inner","secretKey":"second-secret"}
`)
	if err != nil {
		t.Fatal(err)
	}
	want := Access{Authentication: true, Authorization: true,
		Admin: Login{User: "admin", Password: "first-secret"}, Inner: Login{User: "inner", Password: "second-secret"}}
	if c.Access != want {
		t.Errorf("have %+v", c.Access)
	}
	var shown strings.Builder
	if err := c.Show(&shown); err != nil || strings.Contains(shown.String(), "-secret") {
		t.Errorf("%v, a secret is shown:\n%s", err, shown.String())
	}
}

// What would change a promise in silence is refused, with the line.
func TestBrokerConfRefusesWhatIsNotHad(t *testing.T) {
	tests := map[string]string{
		"enableControllerMode=true":                           "set broker.replication.role=auto",
		"aclEnable=true":                                      "mqadmin createUser",
		"authenticationEnabled=yes":                           "want true or false",
		`initAuthenticationUser={"username":"u","password":}`: `want {"username":"…","password":"…"}`,
		"enableDLegerCommitLog=true":                          "a different format",
		"storeType=defaultRocksDB":                            "a different format",
		"storePathCommitLog=/other/place":                     "keeps a store in one directory",
		"fileReservedTime=two":                                "not a whole number of h",
		"brokerId=x":                                          "not a whole number",
		"diskMaxUsedSpaceRatio=101":                           "0 (no limit) to 100 percent",
		"no equals sign":                                      "want key=value",
		"messageDelayLevel=1s 2w":                             "with a space between",
		"timerWheelEnable=false":                              "always enabled",
	}
	for line, want := range tests {
		_, err := loadBrokerConf(t, "brokerName=a\n"+line+"\n")
		problems, ok := errors.AsType[Problems](err)
		if !ok || len(problems) != 1 || problems[0].Origin.Line != 2 || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: %v, want %q on line 2", line, err, want)
		}
	}
}

package configs

import (
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/sluicemq/sluice/internal/testing/fixture"
)

const (
	peerSecret = "access.peer_secret_file=/etc/sluice/peer.key"
	onLAN      = "listen: '10.0.0.1:10912'"
)

// brokerWith and sidecarWith return --set flags for a replication section with the given keys.
func brokerWith(keys string, more ...string) []string {
	return append([]string{"broker.replication={" + keys + "}"}, more...)
}

func sidecarWith(keys string, more ...string) []string {
	return append([]string{"sidecar.replication={" + keys + "}"}, more...)
}

func TestValidateReplication(t *testing.T) {
	fixture.Slow(t)
	validate(t, []validation{
		{"master", brokerWith("role: master"), ""},
		{"unused section", brokerWith("listen: nowhere, ack: async, min_in_sync: 2"), ""},
		{"two stores", brokerWith("role: master", "sidecar.replication.role=master"), "at most one store"},
		{"two sections, one role", brokerWith("role: master", "sidecar.replication.role=master", "roles=sidecar"), ""},
		{"slave with id 0", brokerWith("role: slave"), "a slave needs an ID above 0"},
		{"slave with a broker id", brokerWith("role: slave", "broker.id=1"), ""},
		{"slave with a replication id", brokerWith("role: slave, id: 1"), ""},
		{"negative id", brokerWith("role: master, id: -1"), "replication.id: want 0 or a positive"},
		{"group", brokerWith("role: master, group: a/b"), "replication.group: want a name"},
		{"slave without a name server", brokerWith("role: slave, id: 1", "broker.namesrv="), "cannot look up its master"},
		{"slave with a master", brokerWith("role: slave, id: 1, master: 'localhost:1'", "broker.namesrv="), ""},
		{"sidecar slave without a master", sidecarWith("role: slave"), "sidecar.replication.master: must be given"},
		{"own master", sidecarWith("role: slave, master: '127.0.0.1:9802'"), "own address"},
		{"master without a port", sidecarWith("role: slave, master: host"), "is not host:port"},
		{"listen without a secret", brokerWith("role: master, " + onLAN), "peer_secret_file: must be given: broker.replication.listen"},
		{"advertise without a secret", brokerWith("role: master, advertise: 'a:1'"), "must be given: broker.replication.advertise"},
		{"master without a secret", sidecarWith("role: slave, master: 'a:1'"), "must be given: sidecar.replication.master"},
		{"secret", brokerWith("role: master, "+onLAN, peerSecret), ""},
		{"Apache slaves", brokerWith("role: master, classic_allow: [10.0.0.2, 'fd00::/8'], " + onLAN), ""},
		{"Apache slaves, Sluice master", brokerWith("role: slave, id: 1, master: 'a:1', classic_allow: [10.0.0.2]"), "peer_secret_file: must be given"},
		{"Apache master", brokerWith("role: slave, id: 1, master: 'a:1', protocol: rocketmq, " + onLAN), ""},
		{"promoted after an Apache master", brokerWith("role: master, id: 1, master: 'a:1', protocol: rocketmq, " + onLAN), ""},
		{"host name in the allowlist", brokerWith("role: master, classic_allow: [slave]"), "not an IP address"},
		{"wildcard", brokerWith("role: master, listen: '0.0.0.0:10912'", peerSecret), ""},
		{"wildcard without an address", sidecarWith("role: master, listen: '[::]:9802'", peerSecret), "replication.advertise: must be given"},
		{"async with a minimum", brokerWith("role: master, ack: async, min_in_sync: 2"), "cannot be reached with ack: async"},
		{"no minimum", brokerWith("role: master, min_in_sync: 0"), "want 1 to 16"},
		{"sidecar protocol", sidecarWith("role: master, protocol: rocketmq"), "brokers only"},
		{"sidecar allowlist", sidecarWith("role: master, classic_allow: [10.0.0.2]"), "brokers only"},
		{"broker's port", brokerWith("role: master", "broker.listen=127.0.0.1:10912"), "uses the port of broker.listen"},
		{"VIP port", brokerWith("role: master", "broker.listen=127.0.0.1:10914"), "uses the port of broker.vip_channel"},
		{"port under a wildcard", brokerWith("role: master, listen: '0.0.0.0:9801'", peerSecret), "uses the port of sidecar.inputs.http.listen"},
		{"port of an unused section", []string{"broker.listen=127.0.0.1:10912"}, ""},
		{"any port", brokerWith("role: master, listen: '127.0.0.1:0'", "broker.listen=127.0.0.1:0"), ""},
	})
}

func TestReplicatedResolvesDefaults(t *testing.T) {
	for _, tt := range []struct {
		set  []string
		want string // store, group, ID, listen, advertise, standby ID
	}{
		{brokerWith("role: master"), "broker broker-a 0 127.0.0.1:10912  1000"},
		{brokerWith("role: slave", "broker.id=3", "broker.name=b"), "broker b 3 127.0.0.1:10912  3"},
		{brokerWith("role: master, id: 2, group: g, listen: '0.0.0.0:7'", peerSecret, "broker.advertise=host:1"), "broker g 2 0.0.0.0:7 host:7 2"},
		{sidecarWith("role: master", "broker.id=3"), "sidecar sidecar 0 127.0.0.1:9802  3"},
		{brokerWith("role: master", "roles=sidecar"), "  0   1000"},
	} {
		c := load(t, Loader{Set: tt.set})
		store, r, ok := c.Replicated()
		if have := fmt.Sprintf("%s %s %d %s %s %d", store, r.Group, r.ID, r.Listen, r.Advertise, c.Broker.StandbyID()); have != tt.want || ok != (store != "") {
			t.Errorf("%q: have %q, %t; want %q", tt.set, have, ok, tt.want)
		}
	}
	r := Replication{ClassicAllow: []string{"10.0.0.7/24", "::ffff:10.0.1.1", "fd00::1"}}
	if have := fmt.Sprint(r.ClassicPrefixes()); have != "[10.0.0.0/24 10.0.1.1/32 fd00::1/128]" {
		t.Error(have)
	}
}

func TestRiskyReplicationHasNotes(t *testing.T) {
	const safe = "role: master, min_in_sync: 2, "
	for want, set := range map[string][]string{
		"":                           brokerWith(safe),
		"no second copy":             brokerWith("role: master"),
		"ack: is async":              brokerWith("role: master, ack: async"),
		"broker.flush is async":      brokerWith(safe, "broker.flush=async"),
		"is below 1s":                brokerWith(safe + "max_lag: 100ms"),
		"lets every host":            brokerWith(safe + "classic_allow: [0.0.0.0/0]"),
		"rejects Sluice nodes":       brokerWith(safe + "classic_allow: [10.0.0.2], " + onLAN),
		"cannot follow this node":    sidecarWith("role: slave, id: 1, master: 'a:1'", peerSecret),
		"give each node":             sidecarWith("role: slave, master: 'localhost:1'"),
		"roles does not include bro": brokerWith(safe, "roles=sidecar"),
	} {
		if notes := load(t, Loader{Set: set}).Notes(); len(notes) != min(len(want), 1) || !strings.Contains(strings.Join(notes, ""), want) {
			t.Errorf("%q: want %q, have %q", set, want, notes)
		}
	}
}

func TestReplicationReloadRules(t *testing.T) {
	const others = "id: 1, master: 'localhost:1', min_in_sync: 2"
	slave := brokerWith("role: slave, " + others)
	for _, tt := range []struct {
		old, next []string
		want      string
	}{
		{slave, brokerWith("role: master, id: 1, master: '', min_in_sync: 1"), ""},
		{brokerWith("role: master, " + others), slave, ""},
		{slave, brokerWith("role: none, " + others), "from slave to none while running; restart"},
		{nil, brokerWith("role: master"), "from none to master while running; restart"},
		{slave, brokerWith(others), "write master, slave or auto"},
		{slave, brokerWith("role: slave, id: 1, master: 'localhost:1'"), "write 1"},
		{slave, brokerWith("role: slave, id: 1, min_in_sync: 2"), "to clear it"},
		{slave, brokerWith("role: slave, max_lag: 9s, " + others), "max_lag: cannot change"},
		{slave, brokerWith("role: slave, "+others, peerSecret), "peer_secret_file: cannot change"},
	} {
		err := CheckReload(load(t, Loader{Set: tt.old}), load(t, Loader{Set: tt.next}))
		if (err == nil) != (tt.want == "") || err != nil && !strings.Contains(err.Error(), tt.want) {
			t.Errorf("%q to %q: want %q, have %v", tt.old, tt.next, tt.want, err)
		}
	}
}

func TestBrokerConfReplication(t *testing.T) {
	// These properties and brokerRole make up Apache's 2m-2s samples.
	const sample = "brokerClusterName=DefaultCluster\nbrokerName=broker-a\ndeleteWhen=04\nfileReservedTime=48\nflushDiskType=ASYNC_FLUSH\n"
	for _, tt := range []struct {
		properties, set string
		want            string // role, ID, ack, min_in_sync, max_lag, listen, advertise, master
	}{
		{"brokerId=0 brokerRole=SYNC_MASTER", "", "master 0 sync 1 3s 127.0.0.1:10912"},
		{"brokerId=1 brokerRole=SLAVE", "", "slave 1 sync 1 3s 127.0.0.1:10912"},
		{"brokerId=0 brokerRole=ASYNC_MASTER", peerSecret, "master 0 async 1 3s 127.0.0.1:10912"},
		{"brokerRole=ASYNC_MASTER", "broker.replication.role=master", "master 0 async 1 3s 127.0.0.1:10912"},
		{"brokerRole=ASYNC_MASTER inSyncReplicas=2 brokerIP1=10.0.0.1", "broker.replication.classic_allow=10.0.0.2", "master 0 async 1 3s 0.0.0.0:10912 10.0.0.1:10912"},
		{"brokerRole=SYNC_MASTER inSyncReplicas=2 totalReplicas=2 slaveTimeout=5000 listenPort=20911", "", "master 0 sync 2 5s 127.0.0.1:20912"},
		{"brokerRole=SYNC_MASTER inSyncReplicas=3 minInSyncReplicas=2 enableAutoInSyncReplicas=true haListenPort=0", "", "master 0 sync 2 3s 127.0.0.1:10912"},
		{"brokerRole=SYNC_MASTER", "broker.listen=127.0.0.1:0", "master 0 sync 1 3s 127.0.0.1:0"},
		{"brokerRole=SLAVE brokerId=2 brokerIP2=10.0.1.1 haListenPort=7 haMasterAddress=m:8", peerSecret, "slave 2 sync 1 3s 0.0.0.0:7 10.0.1.1:7 m:8"},
		// Files that ran as a single broker before replication existed.
		{"brokerId=0 brokerRole=ASYNC_MASTER", "", ""},
		{"brokerRole=ASYNC_MASTER brokerIP1=10.0.0.1 brokerIP2=${UNSET} haListenPort=x inSyncReplicas=y slaveTimeout=z haMasterAddress=w", "", ""},
		{"brokerId=1", peerSecret, ""},
	} {
		l := Loader{File: "broker.conf", Set: strings.Fields(tt.set)}
		c, err := l.Parse([]byte(sample + strings.ReplaceAll(tt.properties, " ", "\n")))
		if err != nil {
			t.Errorf("%s: %v", tt.properties, err)
			continue
		}
		have := ""
		if _, r, ok := c.Replicated(); ok {
			have = strings.TrimSpace(fmt.Sprintln(r.Role, r.ID, r.Ack, r.MinInSync, r.MaxLag, r.Listen, r.Advertise, r.Master))
		}
		if have != tt.want {
			t.Errorf("%s: have %q, want %q", tt.properties, have, tt.want)
		}
	}
}

func TestBrokerConfReplicationProblemsNameTheLine(t *testing.T) {
	for text, want := range map[string]string{
		"brokerName=a\nbrokerRole=MASTER":                        "not one of ASYNC_MASTER, SYNC_MASTER, SLAVE",
		"brokerName=a\nbrokerRole=SLAVE":                         "a slave needs an ID above 0",
		"brokerIP1=10.0.0.1\nbrokerRole=SYNC_MASTER":             "peer_secret_file: must be given",
		"brokerRole=SYNC_MASTER\nhaListenPort=x":                 "no valid port",
		"brokerRole=SYNC_MASTER\nhaListenPort=10911":             "uses the port of broker.listen",
		"brokerRole=SYNC_MASTER\ninSyncReplicas=two":             "not a whole number",
		"brokerRole=SLAVE\nhaMasterAddress=10.0.0.1\nbrokerId=1": "is not host:port",
	} {
		_, err := loadBrokerConf(t, text)
		if problems, _ := errors.AsType[Problems](err); len(problems) != 1 || problems[0].Origin.Line != 2 || !strings.Contains(err.Error(), want) {
			t.Errorf("%q: %v, want %q on line 2", text, err, want)
		}
	}
}

//go:build soak

package soak

import (
	"bytes"
	"fmt"
	"os"
	"strings"

	"github.com/sluicemq/sluice/client"
	"github.com/sluicemq/sluice/test/harness/netns"
)

const (
	rocketMQPort = 9800
	httpPort     = 9801
	namesrvPort  = 9876
	gatewayPort  = 9443
	coreHTTPPort = 9890
	adminAddress = "127.0.0.1:9880"

	readings = "readings"
	commands = "commands"
	bulk     = "bulk"   // has only the route, except in the fault "absent group"
	probes   = "probes" // see unattended_test.go
	files    = "files"

	probeGroup = "probing"
)

// The stores are small, so that retention deletes throughout. All timeouts have their defaults.
const (
	hostConfig = `data: {data}
admin: {listen: ` + adminAddress + `}
`
	coreConfig = `cluster: {members: [{members}]}
gateway: {listen: "0.0.0.0:9443", advertise: "{gateways}", authority: "{dir}/authority.pem"}
http: {listen: "0.0.0.0:9890"}
access:
  authentication: true
  authorization: true
  admin: {user: admin, password_file: "{dir}/admin.secret"}
  peer_secret_file: "{dir}/peer.key"
reload: {watch: false, window: {reloaded}}
broker:
  max_message: 16KiB
  store: {segment: 256KiB, max_bytes: 3MiB}
  upstreams:
    db: {url: "postgres://postgres@{database}/postgres", table: readings, timeout: {reloaded}}
    files: {url: "file://{dir}/files"}
  routes: [{topics: [readings, bulk, probes], upstream: db}, {topics: [files], upstream: files}]
`
	sidecarConfig = `reload: {watch: false, window: 3s}
sidecar:
  remote: manage
  max_message: 16KiB
  default_queues: 2
  store: {segment: 128KiB, max_bytes: 2MiB}
  inputs: {rocketmq: {listen: "{ip}:9800", anonymous: true}, http: {listen: "{ip}:9801", anonymous: true}}
  streams:
    - {name: probes, topics: [probes, bulk], ttl: 6h}
    - {name: files, topics: [files], priority: -10}
    - {name: default, retain_for: [` + consumerGroup + `]}
  upstreams: {core: {kind: rocketmq, token: "${file:{token}}", timeout: {reloaded}}}
  downlinks: {commands: {upstream: core, from: commands, tags: "all || {site}"}}
`
	singleConfig = "roles: [sidecar]\n" + sidecarConfig
	pairConfig   = `cluster: {members: [{members}], witness: {witness}}
access: {peer_secret_file: "{dir}/pair.key"}
` + sidecarConfig
)

func (s *soak) layOut() {
	s.network = netns.New(s.t, netns.LargeMTU, s.seed)
	s.core = s.newSite("core", core, coreConfig, "core-1", "core-2", "core-3")
	s.edges = []*site{
		s.newSite("plant", single, singleConfig, "plant"),
		s.newSite("steady", steady, singleConfig, "steady"),
		s.newSite("pair", pair, pairConfig, "pair-1", "pair-2", "pair-witness"),
	}
}

// configure writes the host's configuration file.
func (h *host) configure() {
	at := h.site
	text := strings.NewReplacer(
		"{dir}", h.dir,
		"{data}", h.data(),
		"{ip}", h.IP(),
		"{database}", at.database.host.Addr(postgresPort),
		"{site}", at.name,
		"{token}", at.tokenFile(),
		"{members}", members(at.stores),
		"{witness}", members(at.hosts[len(at.stores):]),
		"{gateways}", strings.Join(at.addresses(gatewayPort), ","),
		"{reloaded}", fmt.Sprintf("%ds", 10+at.reloads%2),
	).Replace(hostConfig + at.config)
	h.must(os.WriteFile(h.file(".yaml"), []byte(text), 0o600))
}

func members(hosts []*host) string {
	var entries []string
	for _, h := range hosts {
		entries = append(entries, h.name+"="+h.IP())
	}
	return strings.Join(entries, ",")
}

func (s *soak) startCore() {
	first := s.core.hosts[0]
	_, err := first.sluice("init", "-c", s.path("init.yaml"),
		"--members", members(s.core.hosts), "--address", strings.Join(s.core.addresses(gatewayPort), ","))
	s.must(err)
	start(s.core.hosts...)
	s.core.awaitInSync()
	for _, topic := range []string{readings, commands, bulk, probes, files} {
		s.await("the topic "+topic, func() error { return first.command("topic", "create", topic, "--queues", "2") })
	}
	password, err := os.ReadFile(s.path("admin.secret"))
	s.must(err)
	s.core.connect(client.Options{NameServers: s.core.addresses(namesrvPort), AccessKey: "admin", SecretKey: strings.TrimSpace(string(password))})
}

func (s *soak) startEdges() {
	s.must(os.WriteFile(s.path("pair.key"), bytes.Repeat([]byte("pair"), 8), 0o600))
	for _, at := range s.edges {
		at.issueToken()
		start(at.hosts...)
		at.connect(client.Options{NameServers: at.addresses(rocketMQPort)})
	}
	for _, at := range s.edges { // the core would rightly report an earlier command as unclaimed
		s.await("the join of "+at.name, func() error {
			_, err := at.listing()
			return err
		})
	}
}

// issueToken makes the edge's only token, which has one use and outlasts the nights.
func (at *site) issueToken() {
	token, err := at.core.hosts[0].sluice("edge", "token", "-c", at.path("init.yaml"), "--id", at.name, "--expires", "87600h")
	at.must(err)
	at.token = token
	at.installToken()
}

func (at *site) tokenFile() string { return at.path(at.name + ".token") }

func (at *site) installToken() {
	at.must(os.WriteFile(at.tokenFile(), at.token, 0o600))
	at.causes.add(joining)
}

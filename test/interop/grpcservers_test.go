//go:build interop

package interop

import (
	"context"
	"fmt"
	"log/slog"
	"maps"
	"net"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"

	sdk "github.com/sluicemq/sluice/client"
	"github.com/sluicemq/sluice/client/admin"
	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/test/harness"
)

// A grpcServer is a gRPC endpoint with remoting access to the same messages.
type grpcServer struct {
	endpoint       string
	user, password string      // of gRPC clients
	remoting       *sdk.Client // has all rights
	brokers        []string    // remoting addresses that get the scenarios' topics and groups
	upstream       *grpcServer // of a sidecar
}

// startGRPCNode runs Sluice with a gRPC listener besides config, and returns that listener's address. remoting is
// the address of its broker or its sidecar's input.
func startGRPCNode(t *testing.T, name, remoting, config string) string {
	t.Helper()
	dir, endpoint := t.TempDir(), harness.FreeAddr(t)
	config = fmt.Sprintf("data: %s\ngrpc: {listen: %s}\n%s", filepath.Join(dir, "data"), endpoint, config)
	runGRPCNode(t, name, remoting, endpoint, writeConfig(t, dir, "sluice.yaml", config))
	return endpoint
}

// runGRPCNode runs Sluice with a configuration file, and waits until it serves at both addresses.
func runGRPCNode(t *testing.T, name, remoting, endpoint, file string) *process {
	t.Helper()
	p := start(t, name, filepath.Dir(file), nil, program(t, sluice), "run", "-c", file)
	err := eventually(bootTime, func(ctx context.Context) error {
		conn, err := net.Dial("tcp", endpoint)
		if err != nil {
			return err
		}
		_ = conn.Close()
		response, err := call(ctx, remoting, protocol.GetBrokerRuntimeInfo, nil)
		if err != nil || response.Code == int32(protocol.NoPermission) { // the request is not signed
			return err
		}
		return response.Err()
	})
	if err != nil {
		t.Fatalf("%v\n%s", err, tail(p))
	}
	return p
}

func connectRemoting(t *testing.T, o sdk.Options) *sdk.Client {
	t.Helper()
	o.CallTimeout, o.Logger = grpcRequestTimeout, slog.New(slog.DiscardHandler)
	c, err := sdk.Connect(t.Context(), o)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = c.Close() })
	return c
}

const grpcBrokerConfig = `broker: {name: %s, listen: %s, namesrv: [%s], store: {segment: 64MiB},
  transactions: {timeout: 1s, check_interval: 1s, max_checks: 127}}
`

// startGRPCCluster starts two brokers and a sidecar. The first broker is the endpoint of both single and pair.
func startGRPCCluster(t *testing.T) (single, pair, edge *grpcServer) {
	t.Helper()
	namesrv, a, b, input := startNamesrv(t, t.TempDir()), harness.FreeAddr(t), harness.FreeAddr(t), harness.FreeAddr(t)
	endpoint := startGRPCNode(t, "broker-a", a, "roles: [broker]\n"+fmt.Sprintf(grpcBrokerConfig, "broker-a", a, namesrv))
	startGRPCNode(t, "broker-b", b, "roles: [broker]\n"+fmt.Sprintf(grpcBrokerConfig, "broker-b", b, namesrv))
	remoting := connectRemoting(t, sdk.Options{NameServers: []string{namesrv}})
	single = &grpcServer{endpoint: endpoint, remoting: remoting, brokers: []string{a}}
	pair = &grpcServer{endpoint: endpoint, remoting: remoting, brokers: []string{a, b}}
	edge = &grpcServer{brokers: []string{input}, upstream: single, endpoint: startGRPCNode(t, "sidecar", input, fmt.Sprintf(`roles: [sidecar]
sidecar:
  store: {segment: 16MiB, max_bytes: 1GiB}
  inputs: {rocketmq: {listen: %s}, http: {listen: ""}}
  upstreams: {up: {kind: rocketmq, namesrv: [%s], backoff: {max: 2s}}}
  routes: [{topics: ["*"], upstream: up}]
`, input, namesrv))}
	edge.remoting = connectRemoting(t, sdk.Options{NameServers: []string{input}})
	return single, pair, edge
}

// startGRPCWithAccessRules starts a broker whose user may use the topics and groups that start with "allowed", and
// consume the topics that start with "readonly".
func startGRPCWithAccessRules(t *testing.T) *grpcServer {
	t.Helper()
	namesrv, broker := harness.FreeAddr(t), harness.FreeAddr(t)
	secret := writeConfig(t, t.TempDir(), "admin.key", "admin-secret\n")
	s := &grpcServer{user: "shop", password: "shop-secret", brokers: []string{broker}}
	s.endpoint = startGRPCNode(t, "broker-with-rules", broker, fmt.Sprintf(`roles: [namesrv, broker]
access: {authentication: true, authorization: true, admin: {user: admin, password_file: %s}}
namesrv: {listen: %s}
`, secret, namesrv)+fmt.Sprintf(grpcBrokerConfig, "broker-a", broker, namesrv))
	s.remoting = connectRemoting(t, sdk.Options{NameServers: []string{namesrv}, AccessKey: "admin", SecretKey: "admin-secret"})
	for _, command := range []string{
		"user create shop", "acl grant shop Topic:allowed* Group:allowed* --actions pub,sub", "acl grant shop Topic:readonly* --actions sub",
	} {
		runSluice(t, s.password+"\n", append(strings.Fields(command),
			"--server", broker, "--access-key", "admin", "--secret-key-file", secret, "--timeout", grpcRequestTimeout.String())...)
	}
	return s
}

// createTopic creates a topic on each broker, also upstream, and waits for its route. messageType may be empty.
func (s *grpcServer) createTopic(t *testing.T, topic, messageType string, queuesPerBroker int) {
	t.Helper()
	if s.upstream != nil {
		s.upstream.createTopic(t, topic, messageType, queuesPerBroker)
	}
	header := protocol.CreateTopicRequest{
		Topic: topic, DefaultTopic: sdk.DefaultTopic, ReadQueueNums: int32(queuesPerBroker), WriteQueueNums: int32(queuesPerBroker),
		Perm: protocol.PermRead | protocol.PermWrite, TopicFilterType: protocol.SingleTag,
	}
	if messageType != "" {
		header.Attributes = "+message.type=" + messageType
	}
	s.administer(t, func(broker string) error {
		_, err := s.remoting.CallOK(t.Context(), broker, protocol.NewRequest(protocol.UpdateAndCreateTopic, &header, nil))
		return err
	})
	err := eventually(grpcWaitLimit, func(ctx context.Context) error {
		if _, err := s.remoting.RefreshRoute(ctx, topic); err != nil {
			return err
		}
		queues, err := s.remoting.Queues(ctx, topic)
		if err == nil && len(queues) != queuesPerBroker*len(s.brokers) {
			err = fmt.Errorf("the route has the queues %v", queues)
		}
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
}

func (s *grpcServer) createGroup(t *testing.T, config protocol.SubscriptionGroupConfig) {
	t.Helper()
	s.administer(t, func(broker string) error { return admin.CreateGroup(t.Context(), s.remoting, broker, config) })
}

// administering keeps the scenarios below a broker's limit on concurrent administrative requests.
var administering sync.Mutex

// administer calls request for each broker.
func (s *grpcServer) administer(t *testing.T, request func(broker string) error) {
	t.Helper()
	administering.Lock()
	defer administering.Unlock()
	for _, broker := range s.brokers {
		if err := request(broker); err != nil {
			t.Fatal(err)
		}
	}
}

// stored pulls a topic over remoting until it has at least count messages, and returns those of each queue that has any.
func (s *grpcServer) stored(t *testing.T, topic string, count int) (byQueue map[sdk.Queue][]grpcMessage) {
	t.Helper()
	err := eventually(grpcWaitLimit, func(ctx context.Context) error {
		byQueue = map[sdk.Queue][]grpcMessage{}
		queues, err := s.remoting.Queues(ctx, topic)
		if err != nil {
			return err
		}
		for _, queue := range queues {
			for offset, end := int64(0), int64(1); offset < end; {
				pulled, err := s.remoting.Pull(ctx, sdk.PullRequest{Queue: queue, Group: "remoting-reader", Offset: offset})
				if err != nil {
					return err
				}
				for _, m := range pulled.Messages {
					byQueue[queue] = append(byQueue[queue], fromRemoting(m))
				}
				offset, end = pulled.Next, pulled.Max
			}
		}
		if n := len(flatten(byQueue)); n < count {
			return fmt.Errorf("%s has %d of %d messages", topic, n, count)
		}
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
	return byQueue
}

func flatten(byQueue map[sdk.Queue][]grpcMessage) []grpcMessage {
	return slices.Concat(slices.Collect(maps.Values(byQueue))...)
}

func fromRemoting(m *sdk.Message) grpcMessage {
	converted := grpcMessage{ID: m.ID(), Topic: m.Topic, Body: string(m.Body), Tag: m.Tag(), Keys: m.Keys(), MessageGroup: m.OrderingKey(), Properties: map[string]string{}}
	slices.Sort(converted.Keys)
	for _, name := range []string{"number", "größe"} {
		if value, ok := m.Property(name); ok {
			converted.Properties[name] = value
		}
	}
	return converted
}

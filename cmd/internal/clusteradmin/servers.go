// Package clusteradmin manages consumer groups, dead letters, users and access rules on all brokers of a
// cluster. Except for Audit, it uses only requests that both Sluice's and Apache's servers serve.
//
// An operation continues when a server fails. It returns the results of the other servers together with an
// error that names each failed one. Result types are printed as JSON, so their field names must stay.
package clusteradmin

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"golang.org/x/sync/errgroup"

	"github.com/sluicemq/sluice/client"
	"github.com/sluicemq/sluice/client/admin"
	"github.com/sluicemq/sluice/internal/rocketmq/errcode"
	"github.com/sluicemq/sluice/protocol"
)

const (
	masterID = 0
	// maxParallel bounds the servers, or the groups of one broker, that are queried at once.
	maxParallel = 8
)

var errNoMaster = errors.New("no master is registered")

// A Selection limits an operation to some servers. The zero value selects every master.
type Selection struct {
	Cluster     string   // only the masters of this cluster
	Broker      string   // only the master with this broker name or address
	NameServers bool     // also the client's name servers
	Addresses   []string // exactly these servers; no name server is asked
}

// An Admin runs operations on the selected servers.
type Admin struct {
	client    *client.Client
	selection Selection
	servers   []server
	clusters  []string // of the selected masters, sorted; unknown if they were selected by address
}

// Connect finds the selected servers.
func Connect(ctx context.Context, c *client.Client, selection Selection) (*Admin, error) {
	a := &Admin{client: c, selection: selection}
	if len(selection.Addresses) > 0 {
		for _, addr := range selection.Addresses {
			a.servers = append(a.servers, server{client: c, name: addr, addr: addr})
		}
		return a, nil
	}
	brokers, err := registeredBrokers(ctx, c, selection.Cluster)
	if err != nil {
		return nil, err
	}
	for _, b := range brokers {
		addr := b.BrokerAddrs[masterID]
		if selection.Broker == "" || selection.Broker == b.BrokerName || selection.Broker == addr {
			a.servers = append(a.servers, server{client: c, name: b.BrokerName, addr: addr})
			a.clusters = slices.Compact(append(a.clusters, b.Cluster))
		}
	}
	if len(a.servers) == 0 {
		return nil, fmt.Errorf("no master has the name or address %q", selection.Broker)
	}
	if selection.NameServers {
		for _, addr := range c.NameServers() {
			a.servers = append(a.servers, server{client: c, name: addr, addr: addr, nameServer: true})
		}
	}
	return a, nil
}

// Masters returns the addresses of the masters of one cluster, or of all, in order. The error names each broker name
// that has no master.
func Masters(ctx context.Context, c *client.Client, cluster string) (addresses []string, err error) {
	brokers, err := registeredBrokers(ctx, c, cluster)
	for _, b := range brokers {
		if address, ok := b.BrokerAddrs[masterID]; ok {
			addresses = append(addresses, address)
		} else {
			err = errors.Join(err, fmt.Errorf("%s: %w", b.BrokerName, errNoMaster))
		}
	}
	slices.Sort(addresses)
	return addresses, err
}

// MasterAddress returns the address of the master with a broker name. It returns an address unchanged.
func MasterAddress(ctx context.Context, c *client.Client, broker string) (string, error) {
	if strings.Contains(broker, ":") {
		return broker, nil
	}
	brokers, err := registeredBrokers(ctx, c, "")
	if err != nil {
		return "", err
	}
	for _, b := range brokers {
		if address, ok := b.BrokerAddrs[masterID]; ok && b.BrokerName == broker {
			return address, nil
		}
	}
	return "", fmt.Errorf("no master has the broker name %q; see 'sluice cluster list'", broker)
}

// registeredBrokers returns the broker names of one cluster, or of all, in order. It returns at least one.
func registeredBrokers(ctx context.Context, c *client.Client, cluster string) ([]protocol.BrokerData, error) {
	info, err := admin.Cluster(ctx, c)
	if errcode.Is(err, protocol.RequestCodeNotSupported) {
		return nil, fmt.Errorf("%s is not a name server; it may be a broker", strings.Join(c.NameServers(), " or "))
	} else if err != nil {
		return nil, err
	}
	brokers := slices.DeleteFunc(slices.Collect(maps.Values(info.BrokerAddrTable)), func(b protocol.BrokerData) bool {
		return cluster != "" && b.Cluster != cluster
	})
	slices.SortFunc(brokers, func(a, b protocol.BrokerData) int {
		return cmp.Or(cmp.Compare(a.Cluster, b.Cluster), cmp.Compare(a.BrokerName, b.BrokerName))
	})
	switch {
	case len(brokers) > 0:
		return brokers, nil
	case cluster != "":
		return nil, fmt.Errorf("no broker of cluster %q is registered", cluster)
	}
	return nil, errors.New("no broker is registered with the name server")
}

// A server is the master of a broker name, or any server that was selected by its address.
type server struct {
	client *client.Client
	name   string
	addr   string // empty if the broker name has no master

	nameServer bool      // selected by Selection.NameServers
	warnings   *[]string // nil except during Admin.change
}

// failed adds the server's name to an error, which may be nil.
func (s server) failed(err error) error {
	if err == nil {
		return nil
	}
	return fmt.Errorf("%s: %w", s.name, err)
}

func (s server) call(ctx context.Context, code protocol.RequestCode, header protocol.Header, body []byte) (*protocol.Command, error) {
	if s.addr == "" {
		return nil, errNoMaster
	}
	req := protocol.NewRequest(code, header, body)
	switch code {
	case protocol.UpdateConsumerOffset, protocol.SearchOffsetByTimestamp:
		req.AddField(protocol.FieldLogical, "false") // a snapshot has the physical queues of a static topic
	case protocol.AuthGetUser, protocol.AuthListUser:
		req.AddField(protocol.FieldNoPasswords, "true") // the connection may be plain text
	}
	return s.client.CallOK(ctx, s.addr, req)
}

// do sends a request without a body, and discards the response except for its warnings.
func (s server) do(ctx context.Context, code protocol.RequestCode, header protocol.Header) error {
	return s.send(ctx, code, header, nil)
}

// put sends a request with a JSON body, and discards the response except for its warnings.
func put[T any](ctx context.Context, s server, code protocol.RequestCode, header protocol.Header, value T) error {
	body, err := protocol.Marshal(&value)
	if err != nil {
		return err
	}
	return s.send(ctx, code, header, body)
}

// send sends a request, and keeps the remark of a Sluice server's success, which has a warning on each line.
func (s server) send(ctx context.Context, code protocol.RequestCode, header protocol.Header, body []byte) error {
	resp, err := s.call(ctx, code, header, body)
	if s.warnings != nil && err == nil && resp.Remark != "" && resp.Language != protocol.LanguageJava {
		*s.warnings = append(*s.warnings, strings.Split(resp.Remark, "\n")...)
	}
	return err
}

// get returns the JSON body of a response, or the zero value if the response has no body.
func get[T any](ctx context.Context, s server, code protocol.RequestCode, header protocol.Header) (value T, err error) {
	resp, err := s.call(ctx, code, header, nil)
	if err != nil || len(resp.Body) == 0 {
		return value, err
	}
	if err := protocol.Unmarshal(resp.Body, &value); err != nil {
		return value, fmt.Errorf("cannot read the response to %s: %w", code, err)
	}
	return value, nil
}

// offset sends a request whose response is an offset.
func (s server) offset(ctx context.Context, code protocol.RequestCode, header protocol.Header) (int64, error) {
	resp, err := s.call(ctx, code, header, nil)
	if err != nil {
		return 0, err
	}
	var result protocol.OffsetResponse
	err = resp.DecodeHeader(&result)
	return result.Offset, err
}

// collect calls f for all items in parallel. It returns the results of the successful calls, in order.
func collect[I, R any](items []I, f func(I) (R, error)) ([]R, error) {
	results, failures := make([]R, len(items)), make([]error, len(items))
	var calls errgroup.Group
	calls.SetLimit(maxParallel)
	for i, item := range items {
		calls.Go(func() error {
			results[i], failures[i] = f(item)
			return nil
		})
	}
	_ = calls.Wait() // the errors are in failures
	succeeded := results[:0]
	for i, result := range results {
		if failures[i] == nil {
			succeeded = append(succeeded, result)
		}
	}
	return succeeded, errors.Join(failures...)
}

// A Change is the outcome of an operation on one server.
type Change struct {
	Server  string `json:"server"`
	Changed bool   `json:"changed"` // false if the server was already in the requested state
	Error   string `json:"error,omitempty"`
	// Warnings say why the change may not have the effect that was intended.
	Warnings []string `json:"warnings,omitempty"`
}

// change calls f for one server after the other, because the roles of one process share their tables.
// If no server needed the change, it returns unneeded, which may be nil.
func (a *Admin) change(unneeded error, f func(server) (changed bool, err error)) ([]Change, error) {
	var changes []Change
	var failures []error
	for _, s := range a.servers {
		s.warnings = new([]string)
		changed, err := f(s)
		if s.copiesItsMaster(err) {
			changed, err = false, nil
		}
		changes = append(changes, Change{Server: s.name, Changed: changed && err == nil, Error: errorText(err), Warnings: *s.warnings})
		failures = append(failures, s.failed(err))
	}
	err := errors.Join(failures...)
	if err == nil && unneeded != nil && !slices.ContainsFunc(changes, func(c Change) bool { return c.Changed }) {
		return nil, unneeded
	}
	return changes, err
}

func errorText(err error) string {
	if err == nil {
		return ""
	}
	return err.Error()
}

// copiesItsMaster reports whether an error comes from the name server in a slave's process, which copies its master's tables.
func (s server) copiesItsMaster(err error) bool {
	return s.nameServer && errcode.ReasonOf(err) == errcode.ReadOnlyReplica
}

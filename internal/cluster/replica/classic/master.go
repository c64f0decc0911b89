package classic

import (
	"context"
	"errors"
	"fmt"
	"net"
	"strconv"
	"strings"

	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/remoting"
)

// The keys of FollowOptions.Settings.
const (
	nameKey        = "broker.name"
	delayLevelsKey = "broker.delay_levels"
	lightQueuesKey = "broker.light_queues"
)

// A master is the client port of an Apache master.
type master struct {
	client  *remoting.Client
	address string
	config  map[string]string // its settings, by Apache's names
}

// call returns the successful response to a request.
func (m *master) call(ctx context.Context, code protocol.RequestCode, h protocol.Header) (*protocol.Command, error) {
	ctx, cancel := context.WithTimeout(ctx, peerTimeout)
	defer cancel()
	resp, err := m.client.Call(ctx, m.address, protocol.NewRequest(code, h, nil))
	if err == nil {
		err = resp.Err()
	}
	if err != nil {
		return nil, fmt.Errorf("request %v to the master at %s failed: %w", code, m.address, err)
	}
	return resp, nil
}

// fetch is call, and decodes the response's body as a T. An empty body is the zero T.
func fetch[T any](ctx context.Context, m *master, code protocol.RequestCode, h protocol.Header) (body T, resp *protocol.Command, err error) {
	if resp, err = m.call(ctx, code, h); err != nil || len(resp.Body) == 0 {
		return body, resp, err
	}
	if err := protocol.Unmarshal(resp.Body, &body); err != nil {
		return body, nil, fmt.Errorf("cannot decode the master's response to %v: %w", code, err)
	}
	return body, resp, nil
}

// locate sets the master's client address, reads its settings, and returns the address of its HA port.
// One of the two addresses may be empty.
func (m *master) locate(ctx context.Context, haAddress, brokerAddress string) (string, error) {
	if m.address = brokerAddress; brokerAddress != "" {
		if err := m.readConfig(ctx); err != nil || haAddress != "" {
			return haAddress, err
		}
		host, _, err := net.SplitHostPort(brokerAddress)
		if err != nil || m.config["haListenPort"] == "" {
			return "", fmt.Errorf("cannot find the HA port of the master at %s; set replication.master", brokerAddress)
		}
		return net.JoinHostPort(host, m.config["haListenPort"]), nil
	}
	host, haPort, _ := net.SplitHostPort(haAddress)
	port, err := strconv.ParseUint(haPort, 10, 16)
	if err != nil || port < 2 {
		return "", fmt.Errorf("cannot follow the master at %q: want host:port of its HA port, or a name server that knows it", haAddress)
	}
	m.address = net.JoinHostPort(host, strconv.FormatUint(port-1, 10))
	if err = m.readConfig(ctx); err == nil && m.config["haListenPort"] != haPort {
		err = fmt.Errorf("the broker at %s has haListenPort %q", m.address, m.config["haListenPort"])
	}
	if err != nil {
		return "", fmt.Errorf("cannot find the client port below the HA port %s, and no name server has named it: %w", haAddress, err)
	}
	return haAddress, nil
}

func (m *master) readConfig(ctx context.Context) error {
	resp, err := m.call(ctx, protocol.GetBrokerConfig, nil)
	if err != nil {
		return err
	}
	// Apache escapes nothing here, so this is not the syntax of a properties file.
	m.config = map[string]string{}
	for line := range strings.Lines(string(resp.Body)) {
		if key, value, ok := strings.Cut(line, "="); ok {
			m.config[key] = strings.TrimSpace(value)
		}
	}
	if m.config["brokerRole"] == "SLAVE" {
		return fmt.Errorf("the broker at %s is a slave", m.address)
	}
	return nil
}

func (m *master) enabled(key string) bool { return m.config[key] == "true" }

// checkSettings compares the master's settings with ours. The error wraps ErrMismatch.
func (m *master) checkSettings(ours map[string]string, segmentBytes int64) error {
	var errs []error
	differs := func(key, value, theirKey string) {
		errs = append(errs, fmt.Errorf("%s is %q here, but the master's %s is %q", key, value, theirKey, m.config[theirKey]))
	}
	if size := strconv.FormatInt(segmentBytes, 10); size != m.config["mappedFileSizeCommitLog"] {
		differs("broker.store.segment", size, "mappedFileSizeCommitLog")
	}
	if !sameDelayLevels(ours[delayLevelsKey], m.config["messageDelayLevel"]) {
		differs(delayLevelsKey, ours[delayLevelsKey], "messageDelayLevel")
	}
	if (ours[lightQueuesKey] == "true") != m.enabled("enableMultiDispatch") {
		differs(lightQueuesKey, ours[lightQueuesKey], "enableMultiDispatch")
	}
	if name, ok := ours[nameKey]; ok && name != m.config["brokerName"] {
		differs(nameKey, name, "brokerName")
	}
	for _, key := range []string{"enableControllerMode", "enableDLegerCommitLog", "duplicationEnable"} {
		if m.enabled(key) {
			errs = append(errs, fmt.Errorf("the master's %s is true, but only a master with false can be followed", key))
		}
	}
	if len(errs) > 0 {
		return fmt.Errorf("%w: %w", ErrMismatch, errors.Join(errs...))
	}
	return nil
}

// sameDelayLevels reports whether two lists name the same delays.
func sameDelayLevels(a, b string) bool {
	x, errX := message.ParseDelayLevels(a)
	y, errY := message.ParseDelayLevels(b)
	if errX != nil || errY != nil || x.Max() != y.Max() {
		return a == b
	}
	for level := 1; level <= x.Max(); level++ {
		if x.Of(level) != y.Of(level) {
			return false
		}
	}
	return true
}

// logRange returns the offsets at which the master's log starts and ends.
func (m *master) logRange(ctx context.Context) (start, end int64, err error) {
	info, _, err := fetch[protocol.KVTable](ctx, m, protocol.GetBrokerRuntimeInfo, nil)
	if err != nil {
		return 0, 0, err
	}
	first, last := info.Table["commitLogMinOffset"], info.Table["commitLogMaxOffset"]
	start, startErr := strconv.ParseInt(first, 10, 64)
	end, endErr := strconv.ParseInt(last, 10, 64)
	start = max(start, 0) // -1 before the first segment exists
	if startErr != nil || endErr != nil || start > end {
		return 0, 0, fmt.Errorf("the master at %s reports an impossible log range from %q to %q", m.address, first, last)
	}
	return start, end, nil
}

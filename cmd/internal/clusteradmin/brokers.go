package clusteradmin

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"math"
	"slices"
	"strconv"
	"strings"

	"github.com/sluicemq/sluice/client"
	"github.com/sluicemq/sluice/client/admin"
	"github.com/sluicemq/sluice/internal/rocketmq/errcode"
	"github.com/sluicemq/sluice/protocol"
)

// A Broker is the state of one registered master or slave.
type Broker struct {
	Cluster     string       `json:"cluster"`
	Name        string       `json:"name"`
	ID          int64        `json:"id"`
	Role        string       `json:"role"` // master or slave
	Address     string       `json:"address"`
	Error       string       `json:"error,omitempty"`  // why the fields below are unknown
	Denied      bool         `json:"denied,omitempty"` // Error is a rejected password or a missing right
	Version     string       `json:"version"`
	InRate      float64      `json:"in_per_second"`
	OutRate     float64      `json:"out_per_second"`
	DiskUsed    float64      `json:"disk_used_ratio"`
	Replication *Replication `json:"replication"` // nil if the broker is not replicated

	logEnd int64
}

// Replication is a broker's part in replication. Apache's brokers report only what LagBytes needs.
type Replication struct {
	State          string `json:"state,omitempty"`
	InSync         *bool  `json:"in_sync,omitempty"`          // of a slave
	LagBytes       *int64 `json:"lag_bytes,omitempty"`        // of a slave
	InSyncReplicas *int64 `json:"in_sync_replicas,omitempty"` // of a master, which counts itself
}

// Brokers returns the registered brokers of one cluster, or of all, including those that do not respond.
// The error names these, and the broker names without a master.
func Brokers(ctx context.Context, c *client.Client, cluster string) ([]Broker, error) {
	names, err := registeredBrokers(ctx, c, cluster)
	if err != nil {
		return nil, err
	}
	sets, _ := collect(names, func(name protocol.BrokerData) ([]Broker, error) { return replicaSet(ctx, c, name), nil })
	var failures []error
	for i, set := range sets {
		if _, ok := names[i].BrokerAddrs[masterID]; !ok {
			failures = append(failures, fmt.Errorf("%s: %w", names[i].BrokerName, errNoMaster))
		}
		for _, b := range set {
			if b.Error != "" {
				failures = append(failures, fmt.Errorf("%s: %s", b.Name, b.Error))
			}
		}
	}
	return slices.Concat(sets...), errors.Join(failures...)
}

// replicaSet returns the brokers of one broker name, the master first.
func replicaSet(ctx context.Context, c *client.Client, name protocol.BrokerData) []Broker {
	set, _ := collect(slices.Sorted(maps.Keys(name.BrokerAddrs)), func(id int64) (Broker, error) {
		b := Broker{Cluster: name.Cluster, Name: name.BrokerName, ID: id, Role: "slave", Address: name.BrokerAddrs[id]}
		if id == masterID {
			b.Role = "master"
		}
		info, err := admin.RuntimeInfo(ctx, c, b.Address)
		b.Error, b.Denied = errorText(err), errcode.Is(err, protocol.NoPermission)
		b.read(info)
		return b, nil
	})
	for i, b := range set {
		if master := set[0]; i > 0 && b.Replication == nil && master.ID == masterID && master.Error+b.Error == "" {
			set[i].Replication = &Replication{LagBytes: new(max(master.logEnd-b.logEnd, 0))}
		}
	}
	return set
}

// read sets the fields that come from the broker's runtime information.
func (b *Broker) read(info map[string]string) {
	b.Version = info["brokerVersionDesc"]
	if release, ok := strings.CutPrefix(b.Version, "V"); ok {
		b.Version = strings.ReplaceAll(release, "_", ".")
	}
	b.InRate = firstNumber(info["putTps"])
	b.OutRate = firstNumber(cmp.Or(info["getTransferredTps"], info["getTransferedTps"])) // RocketMQ 4 has the second spelling
	b.DiskUsed = firstNumber(info["commitLogDiskRatio"])
	b.logEnd = int64(firstNumber(info["commitLogMaxOffset"]))
	state, replicated := info["replicaState"]
	switch {
	case replicated && b.ID == masterID:
		b.Replication = &Replication{State: state, InSyncReplicas: new(int64(firstNumber(info["inSyncReplicas"])))}
	case replicated:
		b.Replication = &Replication{
			State: state, InSync: new(info["replicaInSync"] == "true"), LagBytes: new(int64(firstNumber(info["replicaLagBytes"]))),
		}
	}
}

// firstNumber returns the number at the start of text, or 0. A rate has three, and the first is the most recent.
func firstNumber(text string) float64 {
	first, _, _ := strings.Cut(strings.TrimSpace(text), " ")
	n, err := strconv.ParseFloat(first, 64)
	if err != nil || math.IsNaN(n) || math.IsInf(n, 0) {
		return 0
	}
	return max(n, 0)
}

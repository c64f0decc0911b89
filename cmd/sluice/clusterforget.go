package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"

	"github.com/spf13/cobra"

	"github.com/sluicemq/sluice/client"
	"github.com/sluicemq/sluice/protocol"
)

func newClusterForget(s streams) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "forget BROKER",
		Short: "Remove a stopped broker group from its topics",
		Long: `Make the name servers forget the queues of a broker group that will not return. Ordering keys then
move to the remaining queues. Stop all members of the group first, and list all name servers.`,
		Example: "  sluice cluster forget broker-b",
		Args:    cobra.ExactArgs(1),
	}
	asJSON := addJSONFlag(cmd)
	cmd.RunE = addReachFlags(cmd, s).runE(func(ctx context.Context, c *client.Client, args []string) (err error) {
		var results []forgottenBroker
		for _, addr := range c.NameServers() {
			if topics, failure := forgetBroker(ctx, c, addr, args[0]); failure != nil {
				err = errors.Join(err, fmt.Errorf("name server %s: %w", addr, failure))
			} else if topics > 0 {
				results = append(results, forgottenBroker{addr, args[0], topics})
			}
		}
		if len(results) == 0 {
			return cmp.Or(err, fmt.Errorf("no name server knows the broker %q", args[0]))
		}
		return errors.Join(err, printAs(cmd, *asJSON, results, renderForgotten))
	})
	return cmd
}

// A forgottenBroker is the result at one name server.
type forgottenBroker struct {
	NameServer string `json:"name_server"`
	Broker     string `json:"broker"`
	Topics     int32  `json:"topics"`
}

func renderForgotten(w io.Writer, results []forgottenBroker) (err error) {
	for _, r := range results {
		err = errors.Join(err, printLine(w, "%s: removed %s from %d topics", r.NameServer, r.Broker, r.Topics))
	}
	return err
}

// forgetBroker retires a broker group at one name server, and returns the number of its topics.
func forgetBroker(ctx context.Context, c *client.Client, addr, name string) (int32, error) {
	resp, err := c.CallOK(ctx, addr, protocol.NewRequest(protocol.GetBrokerClusterInfo, nil, nil))
	if err != nil {
		return 0, err
	}
	var cluster protocol.ClusterInfo
	if err := protocol.Unmarshal(resp.Body, &cluster); err != nil {
		return 0, err
	}
	if _, registered := cluster.BrokerAddrTable[name]; registered { // the request would make it read-only
		return 0, fmt.Errorf("%s is still registered; stop all its members first", name)
	}
	resp, err = c.CallOK(ctx, addr, protocol.NewRequest(protocol.WipeWritePermOfBroker, &protocol.WritePermOfBrokerRequest{BrokerName: name}, nil))
	if err != nil {
		return 0, err
	}
	var wiped protocol.WipeWritePermOfBrokerResponse
	err = resp.DecodeHeader(&wiped)
	return wiped.WipeTopicCount, err
}

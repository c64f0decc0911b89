package clusteradmin

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/sluicemq/sluice/client"
	"github.com/sluicemq/sluice/internal/rocketmq/errcode"
	"github.com/sluicemq/sluice/internal/sched/wake"
	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/protocol/message"
)

// CheckLogin returns an error unless a client with these options can log in at its name servers and the selected masters.
func (a *Admin) CheckLogin(ctx context.Context, o client.Options) error {
	c, err := client.New(o)
	if err != nil {
		return err
	}
	ctx, stop := context.WithCancel(ctx)
	ended := make(chan error, 1)
	go func() { ended <- c.Run(ctx) }()
	for _, address := range o.NameServers {
		err = errors.Join(err, checkLogin(ctx, c, address, protocol.GetRouteInfoByTopic))
	}
	for _, s := range a.servers {
		if !s.nameServer {
			err = errors.Join(err, checkLogin(ctx, c, s.addr, protocol.GetTopicConfig))
		}
	}
	stop()
	return errors.Join(err, <-ended)
}

// checkLogin asks about the one topic that needs no rule. It gives a slave's name server time to copy a new user.
func checkLogin(ctx context.Context, c *client.Client, address string, code protocol.RequestCode) error {
	for deadline := time.Now().Add(3 * time.Second); ; {
		resp, err := c.Call(ctx, address, protocol.NewRequest(code, &protocol.GetRouteInfoRequest{Topic: message.TopicAutoCreate}, nil))
		switch {
		case err != nil:
			return fmt.Errorf("cannot connect with TLS; the server needs this release and the same gateway.authority: %w", err)
		case !errcode.Is(resp.Err(), protocol.NoPermission):
			return nil
		case time.Now().After(deadline) || !wake.Sleep(ctx, 200*time.Millisecond):
			return fmt.Errorf("%s: %w", address, resp.Err())
		}
	}
}

package client_test

import (
	"errors"
	"testing"
	"testing/synctest"

	"github.com/sluicemq/sluice/client"
	"github.com/sluicemq/sluice/client/clienttest"
	"github.com/sluicemq/sluice/internal/rocketmq/errcode"
	"github.com/sluicemq/sluice/internal/testing/memnet"
	"github.com/sluicemq/sluice/protocol"
)

func TestReasonDecidesWhetherConnectAcceptsADenial(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cluster := clienttest.NewOn(t, memnet.New(), 1, 1)
		connect := func(reason protocol.Reason, remark string) error {
			cluster.Control(protocol.GetRouteInfoByTopic, func(clienttest.Request) clienttest.Verdict {
				return clienttest.Verdict{Answer: errcode.Response(errcode.Errorf(protocol.NoPermission, reason, "%s", remark), nil)}
			})
			c, err := client.Connect(t.Context(), client.Options{NameServers: cluster.NameServers(), Network: cluster.Network()})
			if err != nil {
				return err
			}
			return c.Close()
		}
		mustSucceed(t, connect(errcode.Denied, "reworded"))
		if err := connect(errcode.LoginRejected, `there is no user "has no permission to access"`); !errors.Is(err, client.ErrDenied) {
			t.Errorf("wrong credentials: got %v", err)
		}
	})
}

package admin

import (
	"cmp"
	"context"
	"fmt"
	"strconv"
	"strings"

	"github.com/sluicemq/sluice/internal/cluster/controller"
	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/remoting"
)

// raftGroup is shown where Apache shows the name of its controllers' Raft group. Sluice's has no name.
const raftGroup = "sluice"

type handlers struct{ o Options }

// metadata serves 1005. Tools send their next request to the leader's address without checking it, so the
// lack of one is an error.
func (h *handlers) metadata(context.Context, *remoting.Conn, *protocol.Command) (*protocol.Command, error) {
	s := h.o.Status()
	if s.Leader == "" || s.LeaderAdmin == "" {
		return nil, notLeader(&s)
	}
	return protocol.NewResponse(protocol.Success, "", &protocol.ControllerMetadata{
		Group: raftGroup, LeaderID: s.Leader, LeaderAddress: s.LeaderAdmin, IsLeader: s.Leader == s.ID, Peers: peers(&s),
	}, nil), nil
}

// notLeader returns the error of a controller that is not the Raft leader.
func notLeader(s *controller.Status) error {
	switch {
	case s.Leader == "":
		return protocol.Errorf(protocol.ControllerNotLeader, "controller %s knows no Raft leader: %s", s.ID, cmp.Or(s.Problem, "an election is running"))
	case s.LeaderAdmin == "":
		return protocol.Errorf(protocol.ControllerNotLeader, "the Raft leader %s has announced no admin port: set controller.listen there", s.Leader)
	}
	return protocol.Errorf(protocol.ControllerNotLeader, "controller %s is not the Raft leader: send this request to %s at %s", s.ID, s.Leader, s.LeaderAdmin)
}

// peers lists the voters with their admin ports. A voter whose admin port is unknown has only its id.
func peers(s *controller.Status) string {
	var list strings.Builder
	for _, v := range s.Voters {
		fmt.Fprintf(&list, "%s:%s;", v.ID, v.AdminAddress)
	}
	return list.String()
}

// config serves 1010, with Apache's names for the settings that have an equivalent.
func (h *handlers) config(_ context.Context, c *remoting.Conn, _ *protocol.Command) (*protocol.Command, error) {
	s := h.o.Status()
	return protocol.NewResponse(protocol.Success, "", nil, protocol.FormatJavaProperties(map[string]string{
		"controllerDLegerGroup": raftGroup, "controllerDLegerSelfId": s.ID, "controllerDLegerPeers": peers(&s),
		"bindAddress": c.LocalAddr().Addr().String(), "listenPort": strconv.Itoa(int(c.LocalAddr().Port())),
		"enableElectUncleanMaster": "false", "notifyBrokerRoleChanged": "true",
		"controllerHeartBeatTimeoutMills": strconv.FormatInt(h.o.Timeout.Milliseconds(), 10),
	})), nil
}

package controller

import (
	"context"
	"errors"
	"fmt"
	"net"
	"time"
)

// serveController responds to the requests of another controller, and closes conn.
func (c *Controller) serveController(ctx context.Context, conn net.Conn) {
	defer func() { _ = conn.Close() }()
	defer context.AfterFunc(ctx, func() { _ = conn.Close() })()
	for {
		_ = conn.SetDeadline(time.Now().Add(c.o.changeTimeout() + c.o.Timeout))
		r, err := readMessage[request](conn)
		if err != nil {
			return
		}
		var reply response
		if r.Version != protocolVersion {
			reply.Error = fmt.Sprintf("controller protocol versions differ: %d and %d", protocolVersion, r.Version)
		} else if err := c.execute(ctx, r); err != nil {
			reply.Error = err.Error()
		}
		reply.Description = c.description()
		if writeMessage(conn, reply) != nil || reply.Error != "" {
			return
		}
		if r.Operation == opRaft {
			c.serveRaft(conn)
			return
		}
	}
}

func (c *Controller) serveRaft(conn net.Conn) {
	if m := c.member.Load(); m != nil {
		_ = conn.SetDeadline(time.Time{})
		m.streams.serve(conn)
	}
}

func (c *Controller) execute(ctx context.Context, r request) error {
	switch {
	case r.Operation == opDescribe:
		return nil
	case r.Operation == opReplace:
		return c.replaceAsLeader(ctx, r.Voter)
	case r.Operation != opAdmit && r.Operation != opRaft:
		return fmt.Errorf("unknown operation %q", r.Operation)
	case r.Store != c.self.Store:
		return fmt.Errorf("controller %q does not have the state that the request expects", c.o.ID)
	case r.Operation == opAdmit:
		return c.admit(r.Cluster, r.Founders)
	case r.Cluster != c.clusterID() || c.member.Load() == nil:
		return errors.New("the controller takes no part in this cluster")
	}
	return nil
}

func (c *Controller) description() description {
	d := description{ID: c.o.ID, Store: c.self.Store, Cluster: c.clusterID(), Admin: c.o.AdminAddress, Peers: c.o.Peers, Instance: c.instance, Fault: c.diskFault()}
	if m := c.member.Load(); m != nil {
		d.Leader, d.Servers, d.Log = m.leader(), m.configuration(), m.position()
	}
	return d
}

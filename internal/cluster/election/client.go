package election

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"os"
	"sync"
	"time"

	"github.com/sluicemq/sluice/internal/observe/version"
	"github.com/sluicemq/sluice/internal/sched/clock"
	"github.com/sluicemq/sluice/internal/sched/wake"
)

const (
	// responseTimeout ends a connection to a silent controller, or the attempt to make one.
	responseTimeout = 3 * time.Second
	// The pause between two attempts to connect doubles between these bounds.
	minRedialPause = 50 * time.Millisecond
	maxRedialPause = time.Second
	// ReconnectTime is how long a Client may need to find the Raft leader after the network has returned.
	ReconnectTime = responseTimeout + 2*maxRedialPause
)

// ClientOptions configure a Client.
type ClientOptions struct {
	// Controllers are the peer addresses of all controllers.
	Controllers []string
	// Dial connects to a controller and runs the handshake.
	Dial func(ctx context.Context, address string) (net.Conn, error)
	// Report describes the replica. It is called concurrently, and must not block.
	Report func() Report
	Logger *slog.Logger // nil discards the log
}

// A Client connects a replica to all controllers. Its methods may be called concurrently.
type Client struct {
	o     ClientOptions
	links []*link

	mu      sync.Mutex
	newest  Record
	changed chan struct{} // closed and replaced whenever a link's view changes
}

// A link is the connection to one controller. The Client's mutex guards the fields after due.
type link struct {
	address string
	due     wake.Signal
	view    *View // nil while it is not connected
	problem string
	// told is the time in the last view, which arrived at toldAt. Both stay when the connection ends.
	told, toldAt time.Time
}

// NewClient returns a Client that Run connects.
func NewClient(o ClientOptions) *Client {
	o.Logger = cmp.Or(o.Logger, slog.New(slog.DiscardHandler))
	c := &Client{o: o, changed: make(chan struct{})}
	for _, address := range o.Controllers {
		c.links = append(c.links, &link{address: address, due: wake.NewSignal()})
	}
	return c
}

// Run reports to the controllers until ctx ends.
func (c *Client) Run(ctx context.Context) {
	var links sync.WaitGroup
	for _, l := range c.links {
		links.Go(func() { c.maintain(ctx, l) })
	}
	links.Wait()
}

// Notify sends a report at once.
func (c *Client) Notify() {
	for _, l := range c.links {
		l.due.Notify()
	}
}

func (c *Client) maintain(ctx context.Context, l *link) {
	backoff := wake.Backoff{Min: minRedialPause, Max: maxRedialPause}
	for {
		began := time.Now()
		err := c.converse(ctx, l)
		if ctx.Err() != nil {
			return
		}
		c.publish(l, nil, err)
		if time.Since(began) > responseTimeout {
			backoff.Reset()
		}
		wake.Sleep(ctx, backoff.Next())
	}
}

// converse runs one connection, and returns why it ended.
func (c *Client) converse(ctx context.Context, l *link) error {
	dialCtx, cancelDial := context.WithTimeout(ctx, responseTimeout)
	conn, err := c.o.Dial(dialCtx, l.address)
	cancelDial()
	if err != nil {
		return err
	}
	var writer sync.WaitGroup
	defer writer.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	context.AfterFunc(ctx, func() { _ = conn.Close() })
	// A failed write also fails the read, which may first deliver the controller's reason.
	writer.Go(func() { c.sendReports(ctx, l, conn) })
	for {
		_ = conn.SetReadDeadline(time.Now().Add(responseTimeout))
		view, err := receive[View](conn)
		switch {
		case errors.Is(err, os.ErrDeadlineExceeded):
			return fmt.Errorf("no response for %s", responseTimeout)
		case errors.Is(err, io.EOF):
			return errors.New("it closed the connection")
		case err != nil:
			return err
		case view == nil:
		case view.Error != "":
			return errors.New(view.Error)
		case view.Time == 0:
			return fmt.Errorf("it runs a release before %s; upgrade it", version.OldestPeer)
		case view.Voters > 0 && 2*view.Voters <= len(c.links):
			// Two such clusters would each elect a master.
			return fmt.Errorf("its cluster has %d of the %d configured controllers; give all of them the same controller.peers", view.Voters, len(c.links))
		default:
			c.publish(l, view, nil)
		}
	}
}

func (c *Client) sendReports(ctx context.Context, l *link, conn net.Conn) {
	if _, err := conn.Write([]byte{ServiceByte}); err != nil {
		return
	}
	ticker := time.NewTicker(HeartbeatInterval)
	defer ticker.Stop()
	for last := []byte(nil); ; {
		frame := encode(c.o.Report())
		if bytes.Equal(frame, last) {
			frame = emptyFrame
		} else {
			last = frame
		}
		if _, err := conn.Write(frame); err != nil {
			return
		}
		select {
		case <-ticker.C:
		case <-l.due:
		case <-ctx.Done():
			return
		}
	}
}

// publish records a controller's view, or why there is none.
func (c *Client) publish(l *link, view *View, err error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	switch {
	case err != nil && l.problem == "":
		c.o.Logger.Warn("no connection to a controller; retrying", "controller", l.address, "err", err)
	case err == nil && l.problem != "":
		c.o.Logger.Info("connected to a controller", "controller", l.address)
	}
	if l.view, l.problem = view, ""; err != nil {
		l.problem = err.Error()
	} else if newer(&view.Record, &c.newest) {
		c.newest = view.Record
	}
	if view != nil {
		l.told, l.toldAt = time.UnixMilli(view.Time), time.Now()
	}
	close(c.changed)
	c.changed = make(chan struct{})
}

// newer compares by term first, because versions begin again when the controllers have lost their state.
func newer(a, b *Record) bool {
	return cmp.Or(cmp.Compare(a.Term, b.Term), cmp.Compare(a.Version, b.Version)) > 0
}

// leader returns the link to the Raft leader, or nil. The caller holds the mutex.
func (c *Client) leader() (leader *link) {
	for _, l := range c.links {
		if l.view != nil && l.view.Leader && (leader == nil || newer(&l.view.Record, &leader.view.Record)) {
			leader = l
		}
	}
	return leader
}

// View returns the Raft leader's view, with the newest record that any controller has sent.
func (c *Client) View() View {
	view, _ := c.watch()
	return view
}

func (c *Client) watch() (view View, changed <-chan struct{}) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if l := c.leader(); l != nil {
		view = *l.view
		view.HandOver = view.HandOver && view.Record.Term == c.newest.Term
	}
	view.Record = c.newest
	return view, c.changed
}

// Await calls done with the View, at once and after each change, until it returns true or ctx ends.
func (c *Client) Await(ctx context.Context, done func(View) bool) (View, error) {
	for {
		view, changed := c.watch()
		if done(view) {
			return view, nil
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return view, ctx.Err()
		}
	}
}

// AwaitLeader returns the View once it has a Raft leader, or after a timeout.
func (c *Client) AwaitLeader(ctx context.Context, timeout time.Duration) View {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	view, _ := c.Await(ctx, func(v View) bool { return v.Leader })
	return view
}

// Clocks returns the controllers' clocks that are set, for a monotonic clock that now shows uptime.
func (c *Client) Clocks(uptime time.Duration) (clocks []clock.Setting) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, l := range c.links {
		if clock.IsSet(l.told) {
			clocks = append(clocks, clock.Setting{Zero: l.told.Add(time.Since(l.toldAt) - uptime).UnixMilli()})
		}
	}
	return clocks
}

// Contact describes a Client's connections.
type Contact struct {
	// Connected counts the controllers that respond and report no fault.
	Connected int
	// Leader is the address of the Raft leader, if that is connected.
	Leader string
	// Problems describes each of the other controllers.
	Problems []string
}

// Contact returns the state of the connections.
func (c *Client) Contact() (contact Contact) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, l := range c.links {
		switch {
		case l.problem != "":
			contact.Problems = append(contact.Problems, "no connection to the controller at "+l.address+": "+l.problem)
		case l.view == nil:
		case l.view.Fault != "":
			contact.Problems = append(contact.Problems, "the controller at "+l.address+" may be unable to vote: "+l.view.Fault)
		default:
			contact.Connected++
		}
	}
	if l := c.leader(); l != nil {
		contact.Leader = l.address
	}
	return contact
}

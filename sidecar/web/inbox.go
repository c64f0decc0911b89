package web

import (
	"cmp"
	"context"
	"crypto/rand"
	"strconv"
	"sync"
	"time"
	"unicode/utf8"

	"github.com/sluicemq/sluice/internal/apps/session"
	"github.com/sluicemq/sluice/internal/fleet/enroll"
	"github.com/sluicemq/sluice/internal/rocketmq/handler"
	"github.com/sluicemq/sluice/internal/sched/membudget"
	"github.com/sluicemq/sluice/internal/sched/wake"
	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/remoting"
	"github.com/sluicemq/sluice/sidecar/ingest"
)

// An inbox takes the replies to the commands of one request. To brokers it is a producer with a client id of its own, and
// each command has its number as the correlation id. register and returnAddress do nothing on a nil inbox.
type inbox struct {
	session    *session.Session
	id, broker string
	maxReply   int
	complete   chan struct{} // closed when no reply is missing

	mu      sync.Mutex
	memory  membudget.Lease
	replies [][]byte // nil until one has come
	dropped []bool   // for lack of memory
	missing int
	closed  bool
}

func (d *Door) openInbox(c ingest.Client, broker string, commands int) *inbox {
	in := &inbox{
		id: "http@" + rand.Text(), broker: broker, maxReply: d.o.MaxMessage, complete: make(chan struct{}),
		memory: d.o.Budget.Lease(membudget.Output), replies: make([][]byte, commands), dropped: make([]bool, commands), missing: commands,
	}
	in.session = d.o.Sessions.Open(c, remoting.Table{protocol.PushReplyMessageToClient: {Handler: handler.WithHeader(in.take)}})
	return in
}

func (in *inbox) close() {
	in.session.Close()
	in.mu.Lock()
	defer in.mu.Unlock()
	in.closed = true
	in.memory.Release()
}

// register makes the inbox known to the present master of the commands.
func (in *inbox) register(ctx context.Context) error {
	if in == nil {
		return nil
	}
	body, _ := protocol.Marshal(&protocol.HeartbeatData{ClientID: in.id, ProducerDataSet: []protocol.ProducerData{{GroupName: "sluice-http"}}}) // it has only strings
	_, err := in.session.CallNamed(ctx, enroll.CommandTopic, in.broker, protocol.NewRequest(protocol.Heartbeat, nil, body))
	return err
}

// returnAddress returns the encoded properties that make a command a request, which expires with its timeout.
func (in *inbox) returnAddress(number int, timeout time.Duration) (props []byte) {
	if in == nil {
		return nil
	}
	props = message.AppendProperty(props, message.PropertyCorrelationID, strconv.Itoa(number))
	props = message.AppendProperty(props, message.PropertyReplyToClient, in.id)
	return message.AppendProperty(props, message.PropertyTTL, strconv.FormatInt(timeout.Milliseconds(), 10))
}

// take keeps the first reply to a command. Its error reaches the device.
func (in *inbox) take(_ context.Context, _ *remoting.Conn, req *protocol.Command, h *protocol.PushReplyMessageRequest) (*protocol.Command, error) {
	const copies = 3 // that encoding makes
	id, _ := message.Property(h.Properties, message.PropertyCorrelationID)
	number, err := strconv.Atoi(string(id))
	in.mu.Lock()
	defer in.mu.Unlock()
	if err != nil || number < 0 || number >= len(in.replies) || in.closed {
		return nil, protocol.Errorf(protocol.SystemError, "no request waits for this reply")
	}
	if in.replies[number] != nil {
		return handler.Success(), nil
	}
	body := req.Body
	if flag := message.SysFlag(h.SysFlag); flag&message.Compressed != 0 {
		body, err = message.Decompress(flag, body, in.maxReply)
	}
	if err != nil || !in.memory.TryGrow(copies*len(body)) {
		in.dropped[number] = true
		return nil, cmp.Or(err, error(protocol.Busy("the requester has no memory for this reply")))
	}
	in.replies[number] = append([]byte{}, body...)
	in.missing--
	if in.missing == 0 {
		close(in.complete)
	}
	return handler.Success(), nil
}

// await returns when all replies have come, or the time is over. It registers again and again, for a new master.
func (in *inbox) await(ctx context.Context, timeout time.Duration) {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	for !wake.SleepOr(ctx, time.Second, in.complete) && ctx.Err() == nil {
		_ = in.register(ctx) // if it keeps failing, replies are missing
	}
}

// addReply gives a command its reply, or the note that it has none.
func (in *inbox) addReply(number int, c *sentCommand) (replied bool) {
	in.mu.Lock()
	defer in.mu.Unlock()
	switch reply := in.replies[number]; {
	case reply != nil && utf8.Valid(reply):
		c.Reply = new(string(reply))
	case reply != nil:
		c.ReplyBase64 = reply
	case in.dropped[number]:
		c.Note = "its reply was dropped, because it cannot be decompressed or the replies together are too large"
	default:
		c.Note = cmp.Or(c.Note, "no reply has come to this request, which does not prove that the command has not run")
	}
	return in.replies[number] != nil
}

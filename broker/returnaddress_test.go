package broker

import (
	"strings"
	"testing"

	"github.com/sluicemq/sluice/broker/clients"
	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/protocol/message"
)

const sharedID = "172.17.0.2@DEFAULT"

func producerBeat(id string) protocol.HeartbeatData {
	return protocol.HeartbeatData{ClientID: id, ProducerDataSet: []protocol.ProducerData{{GroupName: "p"}}, ConsumerDataSet: []protocol.ConsumerData{}}
}

func TestRepliesGoToTheUserWhoAsked(t *testing.T) { simulate(t, testRepliesGoToTheUserWhoAsked) }

func testRepliesGoToTheUserWhoAsked(t *testing.T) {
	e, root, spy := spied(t, nil)
	root.createTopic("open", 1)
	ask := func(p *peer, id string) (address string) {
		offset := e.spool.Stats().MaxOffset
		p.want(p.send("open", 0, string(message.AppendProperty(nil, message.PropertyReplyToClient, id)), "request"), protocol.Success)
		record := root.must(protocol.ViewMessageByID, &protocol.ViewMessageRequest{Topic: "open", Offset: offset}, nil).Body
		_, rest, _ := strings.Cut(string(record), message.PropertyReplyToClient+"\x01")
		address, _, _ = strings.Cut(rest, "\x02")
		return address
	}
	connAt := func(address string) uint64 {
		t.Helper()
		conn, ok := e.broker.ClientConn(address)
		if !ok {
			t.Fatalf("nobody is reached at %q", address)
		}
		return conn.ID()
	}

	ofRoot := ask(root, sharedID) // before a heartbeat
	rootConn := connAt(ofRoot)
	spy.want(spy.beat(producerBeat(sharedID)), protocol.Success)
	ofSpy := ask(spy, sharedID)
	if connAt(ofRoot) != rootConn || connAt(ofSpy) == rootConn {
		t.Errorf("%q and %q reach the connections %d and %d, want %d and another", ofRoot, ofSpy, connAt(ofRoot), connAt(ofSpy), rootConn)
	}

	if got := ask(spy, ofRoot); got != ofRoot || connAt(ofRoot) != rootConn {
		t.Errorf("a request that is passed on has the address %q, want %q and its first sender", got, ofRoot)
	}

	// A sidecar with users of its own registers their addresses.
	spy.want(spy.beat(producerBeat(ofRoot)), protocol.Success)
	user, _ := clients.SplitAddress(ofSpy)
	if got, want := ask(spy, ofRoot), clients.Address(user, ofRoot); got != want || connAt(got) == rootConn || connAt(ofRoot) != rootConn {
		t.Errorf("a forwarded request has the address %q, want %q and its forwarder", got, want)
	}
}

func TestQueueLocksBelongToAUser(t *testing.T) { simulate(t, testQueueLocksBelongToAUser) }

func testQueueLocksBelongToAUser(t *testing.T) {
	_, root, spy := spied(t, nil)
	root.createTopic("open", 1)
	body, err := protocol.Marshal(&protocol.LockBatchRequest{ConsumerGroup: "spies", ClientID: sharedID, MQSet: []protocol.MessageQueue{{Topic: "open"}}})
	if err != nil {
		t.Fatal(err)
	}
	wantLocks := func(p *peer, want int) {
		t.Helper()
		var got protocol.LockBatchResponse
		if err := protocol.Unmarshal(p.must(protocol.LockBatchMQ, nil, body).Body, &got); err != nil || len(got.LockOKMQSet) != want {
			t.Errorf("got the locks %v and %v, want %d", got.LockOKMQSet, err, want)
		}
	}
	wantLocks(root, 1)
	spy.must(protocol.UnlockBatchMQ, nil, body)
	wantLocks(spy, 0)
	wantLocks(root, 1)
}

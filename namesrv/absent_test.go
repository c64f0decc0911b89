package namesrv

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/internal/testing/memnet"
	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/remoting"
)

// absentQueues describes the absent queues of the topics t1 and t2.
func absentQueues(rt *RouteTable) string {
	var found []string
	for _, name := range []string{"t1", "t2"} {
		route, _ := rt.routeWithAbsent(name)
		for _, q := range route.AbsentQueueDatas {
			found = append(found, fmt.Sprintf("%s@%s:%d", name, q.BrokerName, q.WriteQueueNums))
		}
	}
	return strings.Join(found, " ")
}

func TestAbsentQueuesAreRemembered(t *testing.T) {
	const both, oldAddr, newAddr = "t1@broker-a:4 t2@broker-a:8", "10.0.0.1:10911", "10.0.0.9:10911"
	registers := func(name, addr string, id int64, topic protocol.TopicConfig) func(*RouteTable) {
		return func(rt *RouteTable) {
			r := master(&fakeConn{id: 2})
			r.Name, r.Addr, r.ID, r.Topics[1], r.ActingMaster = name, addr, id, topic, protocol.Some(false)
			mustRegister(t, rt, r)
		}
	}
	other := config("t3", 1, 6)
	for _, tt := range []struct {
		name string
		then func(*RouteTable)
		want string
	}{
		{"a year passes", func(rt *RouteTable) { rt.Expire(at.AddDate(1, 0, 0)) }, both},
		{"the master returns without t2", registers("broker-a", newAddr, 0, other), ""},
		{"a slave returns without t2", registers("broker-a", newAddr, 1, other), "t2@broker-a:8"},
		{"another group registers", registers("broker-b", newAddr, 0, other), both},
		{"renamed at its address", registers("broker-b", oldAddr, 0, other), ""},
		{"renamed and moved", registers("broker-b", newAddr, 0, config("broker-a", 1, 7)), ""},
		{"a known group gets its address", func(rt *RouteTable) {
			registers("broker-b", newAddr, 0, other)(rt)
			rt.ConnClosed(&fakeConn{id: 2})
			registers("broker-b", oldAddr, 0, other)(rt)
		}, both},
		{"t1 is deleted", func(rt *RouteTable) { rt.DeleteTopic("t1", "") }, "t2@broker-a:8"},
		{"t1 is deleted in its cluster", func(rt *RouteTable) { rt.DeleteTopic("t1", "c1") }, "t2@broker-a:8"},
		{"t1 is deleted in another cluster", func(rt *RouteTable) { rt.DeleteTopic("t1", "c2") }, both},
		{"retired", func(rt *RouteTable) { rt.SetWritePerm("broker-a", false) }, ""},
	} {
		rt, conn := NewRouteTable(RouteOptions{}), &fakeConn{id: 1}
		mustRegister(t, rt, master(conn))
		rt.ConnClosed(conn)
		tt.then(rt)
		if got := absentQueues(rt); got != tt.want {
			t.Errorf("%s: absent are %q, want %q", tt.name, got, tt.want)
		}
	}
}

func TestAbsentQueuesAreBounded(t *testing.T) {
	for _, o := range []RouteOptions{{MaxBrokers: 3}, {MaxTopics: 6}} {
		rt := NewRouteTable(o)
		for i := range 10 {
			r := master(&fakeConn{})
			r.Name, r.Addr = fmt.Sprint("broker-", i), fmt.Sprint("10.0.0.1:", i+1)
			mustRegister(t, rt, r)
			rt.ConnClosed(r.Conn)
		}
		if len(rt.absent) != 3 {
			t.Errorf("%+v: %d absent groups, want 3", o, len(rt.absent))
		}
	}
}

func TestAbsentQueuesSurviveARestart(t *testing.T) {
	fixture.Bubble(t, func(t *testing.T) {
		dir, network := t.TempDir(), memnet.New()
		boot := func() (*peer, func()) {
			n, err := New(Options{Listen: "127.0.0.1:0", KVPath: filepath.Join(dir, "kvConfig.json"), Server: remoting.ServerOptions{Network: network}})
			fixture.Must(t, err)
			return connectOn(t, network, n), run(t, n.Run)
		}
		withAbsent := &protocol.GetRouteInfoRequest{Topic: "t1", WithAbsent: true}
		crashed, _ := boot() // it gets no chance to save at a stop
		crashed.must(protocol.RegisterBroker, header("broker-a", "10.0.0.1:10911"), topicsBody(1, "t1", "t2"))
		time.Sleep(time.Second)

		p, stop := boot()
		p.want(protocol.TopicNotExist, "", p.call(protocol.GetRouteInfoByTopic, &protocol.GetRouteInfoRequest{Topic: "t1"}, ""))
		if body := p.must(protocol.GetRouteInfoByTopic, withAbsent, "").Body; !strings.Contains(string(body), `"absentQueueDatas":[{"brokerName":"broker-a"`) {
			t.Errorf("the route is %s", body)
		}
		p.must(protocol.WipeWritePermOfBroker, &protocol.WritePermOfBrokerRequest{BrokerName: "broker-a"}, "")
		stop()

		p, stop = boot()
		p.want(protocol.TopicNotExist, "", p.call(protocol.GetRouteInfoByTopic, withAbsent, ""))
		stop()

		for _, name := range []string{"routes.json", "routes.json.bak"} {
			fixture.Must(t, os.WriteFile(filepath.Join(dir, name), []byte("damaged"), 0o600))
		}
		p, _ = boot()
		p.want(protocol.TopicNotExist, "", p.call(protocol.GetRouteInfoByTopic, withAbsent, ""))
	})
}

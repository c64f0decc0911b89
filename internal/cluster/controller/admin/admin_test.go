package admin_test

import (
	"context"
	"errors"
	"fmt"
	"reflect"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/sluicemq/sluice/internal/cluster/controller"
	"github.com/sluicemq/sluice/internal/cluster/controller/admin"
	"github.com/sluicemq/sluice/internal/cluster/election"
	testfixture "github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/internal/testing/memnet"
	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/remoting"
)

// A fixture is an admin port in front of a controller that the test describes.
type fixture struct {
	t      *testing.T
	status controller.Status
	client *remoting.Client
	addr   string
}

func replica(id int64, master, inSync, alive bool) election.ReplicaStatus {
	member := election.Member{Copy: election.Copy{ID: id}, Address: fmt.Sprintf("h%d:2", id), Client: fmt.Sprintf("h%d:1", id)}
	return election.ReplicaStatus{Member: member, Master: master, InSync: inSync, Alive: alive}
}

func withFixture(t *testing.T, test func(*fixture)) {
	testfixture.Bubble(t, func(t *testing.T) {
		network := memnet.New()
		f := &fixture{t: t, client: remoting.NewClient(remoting.ClientOptions{Network: network}), status: controller.Status{
			ID: "a", Leader: "a", LeaderAdmin: "a:9878", Voters: []controller.Voter{{ID: "a", AdminAddress: "a:9878"}, {ID: "b", AdminAddress: "b:9878"}},
			Groups: []election.GroupStatus{
				{Group: "broker-a", Cluster: "c", Term: 4, SetVersion: 7, Replicas: []election.ReplicaStatus{
					replica(1, true, true, true), replica(2, false, true, true), replica(3, false, false, false),
				}},
				{Group: "down", Term: 1, SetVersion: 1, Replicas: []election.ReplicaStatus{replica(1, false, true, false)}},
			},
		}}
		server, err := admin.New(admin.Options{
			Listen: "127.0.0.1:0", Status: func() controller.Status { return f.status }, Elect: f.elect, Timeout: 3 * time.Second,
			Server: remoting.ServerOptions{Network: network},
		})
		if err != nil {
			t.Fatal(err)
		}
		f.addr = server.Addr().String()
		var running sync.WaitGroup
		for _, run := range []func(context.Context) error{server.Run, f.client.Run} {
			running.Go(func() {
				if err := run(t.Context()); err != nil {
					t.Error(err)
				}
			})
		}
		t.Cleanup(running.Wait)
		test(f)
	})
}

func (f *fixture) elect(_ context.Context, _ string, id int64) error {
	if id == 3 {
		return errors.New("replica 3 is not in sync")
	}
	g := &f.status.Groups[0]
	g.Term, g.Replicas[0].Master, g.Replicas[1].Master = g.Term+1, false, true
	return nil
}

// call checks the code and the remark of a response.
func (f *fixture) call(code protocol.RequestCode, h protocol.Header, body string, want protocol.ResponseCode, remark string) *protocol.Command {
	f.t.Helper()
	resp, err := f.client.Call(f.t.Context(), f.addr, protocol.NewRequest(code, h, []byte(body)))
	if err != nil {
		f.t.Fatal(err)
	}
	if resp.ResponseCode() != want || !strings.Contains(string(resp.Remark), remark) {
		f.t.Errorf("%s: %s %q, want %s %q", code, resp.ResponseCode(), resp.Remark, want, remark)
	}
	return resp
}

func (f *fixture) wantResponse(resp *protocol.Command, header protocol.Header, body string) {
	f.t.Helper()
	if string(resp.Body) != body {
		f.t.Errorf("body %s\nwant %s", resp.Body, body)
	}
	if want := protocol.NewResponse(protocol.Success, "", header, nil); header != nil && !reflect.DeepEqual(fields(resp), fields(want)) {
		f.t.Errorf("header %v, want %v", fields(resp), fields(want))
	}
}

func fields(c *protocol.Command) map[string]string {
	all := map[string]string{}
	for _, field := range c.Fields {
		all[string(field.Key)] = string(field.Value)
	}
	return all
}

func TestMetadataNamesTheLeaderOrSaysWhyNot(t *testing.T) {
	withFixture(t, func(f *fixture) {
		want := &protocol.ControllerMetadata{Group: "sluice", LeaderID: "a", LeaderAddress: "a:9878", IsLeader: true, Peers: "a:a:9878;b:b:9878;"}
		f.wantResponse(f.call(protocol.ControllerGetMetadataInfo, nil, "", protocol.Success, ""), want, "")
		f.status.ID, want.IsLeader = "b", false
		f.wantResponse(f.call(protocol.ControllerGetMetadataInfo, nil, "", protocol.Success, ""), want, "")
		f.status.LeaderAdmin = ""
		f.call(protocol.ControllerGetMetadataInfo, nil, "", protocol.ControllerNotLeader, "set controller.listen")
		f.status.Leader, f.status.Problem = "", "no majority"
		f.call(protocol.ControllerGetMetadataInfo, nil, "", protocol.ControllerNotLeader, "knows no Raft leader: no majority")

		config, err := protocol.ParseJavaProperties(f.call(protocol.GetControllerConfig, nil, "", protocol.Success, "").Body)
		if err != nil || config["controllerDLegerSelfId"] != "b" || config["controllerHeartBeatTimeoutMills"] != "3000" {
			f.t.Errorf("config %v, %v", config, err)
		}
	})
}

func TestGroupsAreShownInApachesForm(t *testing.T) {
	withFixture(t, func(f *fixture) {
		info := func(name string, want protocol.ResponseCode) *protocol.Command {
			return f.call(protocol.ControllerGetReplicaInfo, &protocol.GetReplicaInfoRequest{BrokerName: name}, "", want, "")
		}
		f.wantResponse(info("broker-a", protocol.Success), &protocol.MasterInfo{BrokerID: protocol.Some[int64](1), Address: "h1:1", Epoch: 4, SyncStateSetEpoch: 7},
			`{"syncStateSet":[1,2],"syncStateSetEpoch":7}`)
		f.wantResponse(info("down", protocol.Success), &protocol.MasterInfo{Epoch: 1, SyncStateSetEpoch: 1}, `{"syncStateSet":[1],"syncStateSetEpoch":1}`)
		info("none", protocol.ControllerBrokerMetadataNotExist)

		const code = protocol.ControllerGetSyncStateData
		f.wantResponse(f.call(code, nil, `["none","broker-a"]`, protocol.Success, ""), nil, `{"replicasInfoTable":{"broker-a":{"inSyncReplicas":[`+
			`{"alive":true,"brokerAddress":"h1:1","brokerId":1,"brokerName":"broker-a"},{"alive":true,"brokerAddress":"h2:1","brokerId":2,"brokerName":"broker-a"}],`+
			`"masterAddress":"h1:1","masterBrokerId":1,"masterEpoch":4,`+
			`"notInSyncReplicas":[{"alive":false,"brokerAddress":"h3:1","brokerId":3,"brokerName":"broker-a"}],"syncStateSetEpoch":7}}}`)
		if body := f.call(code, nil, `["down"]`, protocol.Success, "").Body; strings.Contains(string(body), "masterBrokerId") {
			f.t.Errorf("a group without a master: %s", body)
		}
		f.call(code, nil, `{"a":`, protocol.ControllerInvalidRequest, "not a list")
		f.call(code, nil, `["`+strings.Repeat("x", 1<<20)+`"]`, protocol.ControllerInvalidRequest, "the limit is")
	})
}

func TestElectMaster(t *testing.T) {
	withFixture(t, func(f *fixture) {
		elect := func(cluster, group string, id int64, want protocol.ResponseCode, remark string) *protocol.Command {
			f.t.Helper()
			q := &protocol.ElectMasterRequest{ClusterName: cluster, BrokerName: group, BrokerID: protocol.Some(id), Designate: true}
			return f.call(protocol.ControllerElectMaster, q, "", want, remark)
		}
		f.call(protocol.ControllerElectMaster, &protocol.ElectMasterRequest{BrokerName: "broker-a"}, "", protocol.ControllerInvalidRequest, "controller mode")
		elect("c", "none", 2, protocol.ControllerBrokerMetadataNotExist, `"none"`)
		elect("other", "broker-a", 2, protocol.ControllerInvalidRequest, "belongs to the cluster c")
		elect("c", "broker-a", 1, protocol.ControllerMasterStillExist, "already the master")
		elect("c", "broker-a", 3, protocol.ControllerElectMasterFailed, "not in sync")
		f.status.ID = "b"
		elect("c", "broker-a", 2, protocol.ControllerNotLeader, "to a at a:9878")
		f.status.ID = "a"
		f.wantResponse(elect("c", "broker-a", 2, protocol.Success, ""), // term 5: no rejected request has reached the elector
			&protocol.MasterInfo{BrokerID: protocol.Some[int64](2), Address: "h2:1", Epoch: 5, SyncStateSetEpoch: 7},
			`{"brokerAddrs":{"1":"h1:1","2":"h2:1","3":"h3:1"},"brokerName":"broker-a","cluster":"c"}`)
	})
}

func TestOtherControllerRequestsGetAReason(t *testing.T) {
	withFixture(t, func(f *fixture) {
		f.call(protocol.ControllerRegisterBroker, nil, "", protocol.RequestCodeNotSupported, "controller mode are not supported")
		f.call(protocol.CleanBrokerData, nil, "", protocol.RequestCodeNotSupported, "nothing to clean")
	})
}

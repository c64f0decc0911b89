package admin

import (
	"context"
	"maps"
	"strconv"
	"time"

	"github.com/sluicemq/sluice/broker/groups"
	"github.com/sluicemq/sluice/broker/offsets"
	"github.com/sluicemq/sluice/broker/stats"
	"github.com/sluicemq/sluice/internal/rocketmq/handler"
	"github.com/sluicemq/sluice/internal/sched/wake"
	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/remoting"
)

// groupAdmin answers operators about consumer groups: 200, 201, 207, 225 and 352.
type Groups struct {
	groups  *groups.Table
	offsets *offsets.Table
	stats   *stats.Table
	remover *remover
	synced  <-chan struct{} // groupSync.tried; nil in a Standby, and without name servers
}

func (a *Groups) Update(_ context.Context, _ *remoting.Conn, req *protocol.Command) (*protocol.Command, error) {
	config := protocol.NewSubscriptionGroupConfig("")
	if err := protocol.UnmarshalRequest(req.Body, &config); err != nil {
		return nil, protocol.Errorf(protocol.InvalidParameter, "group settings: %v", err)
	}
	return handler.Result(a.groups.Update(config))
}

// UpdateList answers 225: all of the groups, or none.
func (a *Groups) UpdateList(_ context.Context, _ *remoting.Conn, req *protocol.Command) (*protocol.Command, error) {
	var list protocol.SubscriptionGroupList
	if err := protocol.UnmarshalRequest(req.Body, &list); err != nil {
		return nil, protocol.Errorf(protocol.InvalidParameter, "group settings: %v", err)
	}
	return handler.Result(a.groups.Update(list.GroupConfigList...))
}

// All answers 201: the table, or a page of it.
func (a *Groups) All(_ context.Context, _ *remoting.Conn, req *protocol.Command, h *protocol.GetAllSubscriptionGroupRequest) (*protocol.Command, error) {
	table := a.groups.Snapshot()
	if value, asked := req.Fields.Get(FieldChangeTimes); asked {
		omitRecent(&table, value)
	} else {
		table.Changed = nil
	}
	return protocol.NewJSONResponse(
		&protocol.GetAllSubscriptionGroupResponse{TotalGroupNum: protocol.Some(int32(len(table.Groups)))},
		protocol.SubscriptionGroupWrapper{
			DataVersion: table.Version, ForbiddenTable: table.Forbidden, ChangeTimeTable: table.Changed,
			SubscriptionGroupTable: page(pager{h.GroupSeq, h.DataVersion}, table.Groups, table.Version),
		})
}

func (a *Groups) Delete(ctx context.Context, _ *remoting.Conn, _ *protocol.Command, h *protocol.DeleteSubscriptionGroupRequest) (*protocol.Command, error) {
	existed, err := a.groups.Delete(h.GroupName)
	if err != nil {
		return nil, err
	}
	if err := message.ValidateGroup(h.GroupName); err != nil && !existed {
		return nil, protocol.Errorf(protocol.InvalidParameter, "%v", err)
	}
	a.stats.ForgetGroup(h.GroupName)
	a.remover.missed.ForgetGroup(h.GroupName)
	if h.CleanOffset {
		for _, topic := range a.offsets.Topics(h.GroupName) {
			for _, name := range a.remover.popRetries(h.GroupName, topic) {
				if err := a.remover.remove(ctx, name); err != nil {
					return nil, err
				}
			}
		}
		if err := a.offsets.RemoveGroup(h.GroupName); err != nil {
			return nil, err
		}
		if err := a.remover.modes.ForgetGroup(h.GroupName); err != nil {
			return nil, err
		}
	}
	return handler.Success(), nil
}

func (a *Groups) Config(ctx context.Context, _ *remoting.Conn, _ *protocol.Command, h *protocol.GetSubscriptionGroupConfigRequest) (*protocol.Command, error) {
	if a.synced != nil { // the response decides whether the caller pops in order
		wake.SleepOr(ctx, time.Second, a.synced)
	}
	group, ok := a.groups.Get(h.Group)
	if !ok {
		return nil, protocol.Errorf(protocol.SubscriptionGroupNotExist, "No group in this broker. group: %s", h.Group)
	}
	return protocol.NewJSONResponse(nil, group.SubscriptionGroupConfig)
}

// FieldChangeTimes asks for the ChangeTimeTable in the response to 201. Its value is how many ms the sender has been
// registered. The response lacks the groups that were changed since: a command that meant the sender too reaches it itself.
const FieldChangeTimes = "changeTimes"

// omitRecent applies the value of FieldChangeTimes to a table.
func omitRecent(table *groups.Snapshot, value []byte) {
	registered, _ := strconv.ParseInt(string(value), 10, 64) // a malformed one omits nothing
	now := time.Now().UnixMilli()
	maps.DeleteFunc(table.Groups, func(name string, _ protocol.SubscriptionGroupConfig) bool {
		changed, known := table.Changed[name]
		return known && now-registered < changed && changed <= now
	})
}

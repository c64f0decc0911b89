package broker

import (
	"context"
	"fmt"
	"maps"
	"net/netip"
	"path/filepath"
	"strconv"
	"strings"
	"time"

	"github.com/sluicemq/sluice/broker/clients"
	"github.com/sluicemq/sluice/broker/delay"
	"github.com/sluicemq/sluice/broker/internal/counters"
	"github.com/sluicemq/sluice/broker/transaction"
	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/remoting"
	"github.com/sluicemq/sluice/spool"
)

// informant answers runtime info (28) and configuration (26). The exporter reads
// most runtime keys as numbers and drops a broker that lacks one, so all of them
// are there from the first second.
type informant struct {
	options  Options
	address  netip.AddrPort
	spool    *spool.Spool
	counters *counters.Set
	rates    *counters.Rates
	delays   *delay.Scheduler // nil where nothing waits
	// transactions tells what became of half messages; nil in a Standby.
	transactions func() transaction.Stats
	booted       time.Time // monotonic and wall
	settings     settingValues
	clients      *clients.Table
	standby      bool
}

// settingValues are the settings that operators can change, by Apache's names.
type settingValues interface {
	Values() map[string]string
	Version() protocol.DataVersion
}

func (i *informant) runtimeInfo(context.Context, *remoting.Conn, *protocol.Command) (*protocol.Command, error) {
	return protocol.NewJSONResponse(nil, protocol.KVTable{Table: i.runtimeTable()})
}

func (i *informant) runtimeTable() map[string]string {
	t, st := i.counters.Totals(), i.spool.Stats()
	morning, yesterday := i.rates.Midnights()
	puts := i.rates.RecentSends()
	number := func(n int64) string { return strconv.FormatInt(n, 10) }
	longest := func(l *counters.Latency) string { return number(l.Max().Milliseconds()) }
	info := map[string]string{
		"brokerVersion":     strconv.Itoa(protocol.CurrentVersion),
		"brokerVersionDesc": "sluice (V5_3_3)",
		"brokerActive":      "true",
		"bootTimestamp":     number(i.booted.UnixMilli()),
		"runtime":           uptime(time.Since(i.booted)),

		"msgPutTotalTodayNow": number(t.Stored), "msgGetTotalTodayNow": number(t.Pulled),
		"msgPutTotalTodayMorning": number(morning.Stored), "msgPutTotalYesterdayMorning": number(yesterday.Stored),
		"msgGetTotalTodayMorning": number(morning.Pulled), "msgGetTotalYesterdayMorning": number(yesterday.Pulled),

		"putMessageTimesTotal": number(t.Stored), "putMessageFailedTimes": number(t.Refused),
		"putMessageSizeTotal":   number(t.StoredBytes),
		"putMessageAverageSize": strconv.FormatFloat(float64(t.StoredBytes)/float64(max(t.Stored, 1)), 'f', 1, 64),
		"putLatency99":          millis(puts.Quantile(0.99)), "putLatency999": millis(puts.Quantile(0.999)),
		"putMessageEntireTimeMax": longest(&i.counters.SendLatency), "getMessageEntireTimeMax": longest(&i.counters.ReadLatency),
		"pageCacheLockTimeMills": number(st.Busy.Milliseconds()), "putMessageDistributeTime": puts.ApacheText(),

		"commitLogMinOffset": number(st.MinOffset), "commitLogMaxOffset": number(st.MaxOffset),
		"dispatchBehindBytes":             number(max(st.MaxOffset-st.DispatchedOffset, 0)),
		"dispatchMaxBuffer":               "0",
		"remainHowManyDataToFlush":        humanBytes(st.MaxOffset - st.DurableOffset),
		"remainTransientStoreBufferNumbs": "2147483647",
		"commitLogDiskRatio":              ratio(usedRatio(st)), "consumeQueueDiskRatio": ratio(usedRatio(st)),
		"commitLogDirCapacity":     fmt.Sprintf("Total : %s, Free : %s.", humanBytes(st.DiskTotal), humanBytes(st.DiskFree)),
		"earliestMessageTimeStamp": number(i.earliest(st.MinOffset)), "startAcceptSendRequestTimeStamp": "0",
	}
	for _, u := range i.options.Budget.Usage() {
		info["memoryLimit_"+u.Share], info["memoryUsed_"+u.Share] = number(u.Limit), number(u.Used)
		info["memoryWaits_"+u.Share], info["memoryEvictions_"+u.Share] = number(u.Waits), number(u.Evictions)
	}
	// What explains messages that a group does not get, or gets twice.
	warnings := i.clients.Stats().Warnings
	info["groupSubscriptionConflicts"], info["duplicateClientIds"] = number(warnings.Subscriptions), number(warnings.ClientIDs)
	info["commitLogDiskRatio_"+filepath.Join(i.options.Dir, "commitlog")] = info["commitLogDiskRatio"]
	for key, figure := range map[string]func(counters.Totals) int64{
		"putTps":            func(t counters.Totals) int64 { return t.Stored },
		"getFoundTps":       func(t counters.Totals) int64 { return t.Pulls },
		"getMissTps":        func(t counters.Totals) int64 { return t.EmptyPulls },
		"getTotalTps":       func(t counters.Totals) int64 { return t.Pulls + t.EmptyPulls },
		"getTransferredTps": func(t counters.Totals) int64 { return t.Pulled },
		"getTransferedTps":  func(t counters.Totals) int64 { return t.Pulled },
	} {
		info[key] = i.rates.ApacheText(figure)
	}
	// Requests are handled on their connections, so there are no thread-pool
	// queues to fill; tools still want the figures.
	for _, pool := range []string{"send", "pull", "litePull", "query", "ack"} {
		info[pool+"ThreadPoolQueueSize"] = "0"
		info[pool+"ThreadPoolQueueCapacity"] = "0"
		info[pool+"ThreadPoolQueueHeadWaitTimeMills"] = "0"
	}
	i.addDelays(info)
	if i.options.Replication != nil {
		i.addReplicaInfo(info)
	}
	var tx transaction.Stats
	if i.transactions != nil {
		tx = i.transactions()
	}
	info["transactionsOpen"], info["transactionsGivenUp"], info["transactionsLost"] = strconv.Itoa(tx.Open), number(tx.GivenUp), number(tx.Lost)
	info["EndTransactionQueueSize"], info["EndTransactionThreadPoolQueueCapacity"] = "0", "0"
	return info
}

// addDelays adds how far delayed messages are.
func (i *informant) addDelays(info map[string]string) {
	var f delay.Figures
	if i.delays != nil {
		f = i.delays.Figures()
		for _, l := range i.delays.Levels() {
			info[fmt.Sprintf("scheduleMessageOffset_%d", l.Level)] = fmt.Sprintf("%d,%d", l.At, l.Max)
		}
	}
	info["timerReadBehind"] = strconv.FormatInt(int64(f.Late.Seconds()), 10)
	info["timerOffsetBehind"] = strconv.FormatInt(f.Behind, 10)
	info["timerCongestNum"] = strconv.FormatInt(f.Waiting, 10)
	info["timerEnqueueTps"] = strconv.FormatFloat(f.TakenRate, 'f', 1, 64)
	info["timerDequeueTps"] = strconv.FormatFloat(f.DeliveredRate, 'f', 1, 64)
}

// earliest is the store time of the log's first record, -1 when there is none.
func (i *informant) earliest(at int64) int64 {
	var records spool.Records
	defer records.Release()
	stored := int64(-1)
	if i.spool.ReadAt(at, &records) == nil {
		records.Each(func(record []byte) bool {
			if v, err := message.ViewOf(record); err == nil {
				stored = v.StoreTimestamp()
			}
			return false
		})
	}
	return stored
}

func usedRatio(st spool.Stats) float64 {
	if st.DiskTotal <= 0 {
		return 0
	}
	return 1 - float64(max(st.DiskFree, 0))/float64(st.DiskTotal)
}

func ratio(f float64) string { return strconv.FormatFloat(f, 'f', 4, 64) }

// millis writes a duration as milliseconds with two places, as Apache's broker does.
func millis(d time.Duration) string {
	return strconv.FormatFloat(float64(d)/float64(time.Millisecond), 'f', 2, 64)
}

func uptime(d time.Duration) string {
	s := int64(d.Seconds())
	return fmt.Sprintf("[ %d days, %d hours, %d minutes, %d seconds ]", s/86400, s/3600%24, s/60%60, s%60)
}

// humanBytes writes a size the way that tools split on spaces: "1.5 GiB".
func humanBytes(n int64) string {
	f, unit := float64(max(n, 0)), "B"
	for _, u := range []string{"KiB", "MiB", "GiB", "TiB"} {
		if f < 1024 {
			break
		}
		f, unit = f/1024, u
	}
	return fmt.Sprintf("%.1f %s", f, unit)
}

// config answers code 26: the options as properties text, in Apache's names. The version is
// that of what operators have changed.
func (i *informant) config(context.Context, *remoting.Conn, *protocol.Command) (*protocol.Command, error) {
	o := i.options
	values := map[string]string{
		"brokerName": o.Name, "brokerClusterName": o.Cluster, "brokerId": strconv.FormatInt(o.ID, 10),
		"namesrvAddr": strings.Join(o.NameServers, ";"), "brokerRole": "ASYNC_MASTER", "storePathRootDir": o.Dir,
		"flushDiskType": o.flushName(), "maxMessageSize": strconv.Itoa(o.MaxMessageBytes),
		"brokerIP1": i.address.Addr().String(), "listenPort": strconv.Itoa(int(i.address.Port())),
		"slaveReadEnable": "false", "filterServerNums": "0", "traceTopicEnable": strconv.FormatBool(o.TraceTopic), "storeReplyMessageEnable": strconv.FormatBool(o.StoreReplies),
		"msgTraceTopicName": message.TopicTrace, "enablePropertyFilter": strconv.FormatBool(!o.TagsOnly),
		"enableLmq": strconv.FormatBool(o.LightQueues), "enableMultiDispatch": strconv.FormatBool(o.LightQueues),
	}
	if o.Replication != nil {
		i.addReplicaConfig(values)
	}
	maps.Copy(values, i.settings.Values())
	version, err := protocol.Marshal(i.settings.Version())
	if err != nil {
		return nil, err
	}
	return protocol.NewResponse(protocol.Success, "", &protocol.GetBrokerConfigResponse{Version: string(version)}, protocol.FormatJavaProperties(values)), nil
}

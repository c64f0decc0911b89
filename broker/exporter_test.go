package broker

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/spool"
	"github.com/sluicemq/sluice/spool/index"
)

// What the recorded requests of Apache's admin client name.
const (
	recordedTopic, recordedGroup        = "AdminTopic", "AdminGroup"
	recordedConsumer, recordedProducers = "127.0.0.1@AdminConsumer", "AdminProducer"
)

// startRecorded starts a broker that has those: three messages, of which the group has read two.
func startRecorded(t *testing.T, change func(*Options)) *engine {
	t.Helper()
	e := start(t, t.TempDir(), func(o *Options, s *spool.Options) {
		s.Index = index.Geometry{Slots: 64, Entries: 256}
		change(o)
	})
	e.createTopic(recordedTopic, 2)
	consumer := e.join(t, answering(protocol.GetConsumerRunningInfo, func(*protocol.Command) (*protocol.Command, error) {
		answer := recordedRequest(t, "json-307-get-consumer-running-info-response.bin")
		return protocol.NewResponse(protocol.Success, "", nil, answer.Body), nil
	}))
	consumer.want(consumer.beat(protocol.HeartbeatData{
		ClientID: recordedConsumer, ProducerDataSet: []protocol.ProducerData{{GroupName: recordedProducers}}, ConsumerDataSet: []protocol.ConsumerData{{
			GroupName: recordedGroup, ConsumeType: protocol.ConsumePassively, MessageModel: protocol.Clustering,
			ConsumeFromWhere: protocol.ConsumeFromLastOffset, SubscriptionDataSet: []protocol.SubscriptionData{subscription(recordedTopic, "*")},
		}},
	}), protocol.Success)
	for range 3 {
		e.mustSend(recordedTopic, 1, "", "x")
	}
	h := pullHeader(recordedTopic, 1, 0, "*", 0)
	h.ConsumerGroup = []byte(recordedGroup)
	e.pull(h)
	e.want(e.commit(recordedTopic, recordedGroup, 1, 2), protocol.Success)
	return e
}

// TestExporterReadsItsAnswers replays the requests that Apache's Prometheus exporter makes
// (its library is the admin client that they were recorded from), and takes the answers
// apart as it does. One that it cannot read costs it all figures of the broker.
func TestExporterReadsItsAnswers(t *testing.T) {
	ns := startNameServer(t)
	e := startRecorded(t, func(o *Options) { o.NameServers = []string{ns} })
	names := connect(t, ns)
	eventually(t, "the name server knows the topic", func() bool {
		return names.call(protocol.GetRouteInfoByTopic, &protocol.GetRouteInfoRequest{Topic: recordedTopic}, nil).ResponseCode() == protocol.Success
	})

	for _, c := range []struct {
		file string
		from *peer
		read func(t *testing.T, answer []byte)
	}{
		{"106-get-broker-cluster-info", names, exporterCluster},
		{"206-get-all-topic-list-from-nameserver", names, func(t *testing.T, answer []byte) {
			if list := read[protocol.TopicList](t, answer); !slices.Contains(list.TopicList, recordedTopic) {
				t.Errorf("topics %q", list.TopicList)
			}
		}},
		{"28-get-broker-runtime-info", e.peer, func(t *testing.T, answer []byte) {
			exporterRuntime(t, read[protocol.KVTable](t, answer).Table)
		}},
		{"328-get-all-producer-info", e.peer, func(t *testing.T, answer []byte) {
			if all := read[protocol.ProducerTableInfo](t, answer); len(all.Data[recordedProducers]) != 1 {
				t.Errorf("producers %+v", all)
			}
		}},
		{"203-get-consumer-connection-list", e.peer, func(t *testing.T, answer []byte) {
			c := read[protocol.ConsumerConnection](t, answer)
			if len(c.ConnectionSet) != 1 || c.ConnectionSet[0].ClientID != recordedConsumer || !strings.Contains(c.ConnectionSet[0].ClientAddr, ":") || c.MessageModel != protocol.Clustering {
				t.Errorf("consumers %+v", c)
			}
		}},
		{"307-get-consumer-running-info", e.peer, func(t *testing.T, answer []byte) {
			if info := read[protocol.ConsumerRunningInfo](t, answer); len(info.StatusTable) == 0 || len(info.MQTable) != 4 {
				t.Errorf("running info %+v", info)
			}
		}},
		{"202-get-topic-stats-info", e.peer, func(t *testing.T, answer []byte) {
			stats := read[protocol.TopicStatsTable](t, answer)
			if q := stats.OffsetTable[protocol.MessageQueue{Topic: recordedTopic, BrokerName: "broker-a", QueueID: 1}]; len(stats.OffsetTable) != 2 || q.MaxOffset != 3 || q.LastUpdateTimestamp <= 0 {
				t.Errorf("topic stats %+v", stats)
			}
		}},
		{"300-query-topic-consume-by-who", e.peer, func(t *testing.T, answer []byte) {
			if list := read[protocol.GroupList](t, answer); !slices.Contains(list.GroupList, recordedGroup) {
				t.Errorf("groups %q", list.GroupList)
			}
		}},
		{"208-get-consume-stats", e.peer, func(t *testing.T, answer []byte) {
			stats := read[protocol.ConsumeStats](t, answer)
			if q := stats.OffsetTable[protocol.MessageQueue{Topic: recordedTopic, BrokerName: "broker-a", QueueID: 1}]; q.BrokerOffset != 3 || q.ConsumerOffset != 2 {
				t.Errorf("consume stats %+v", stats)
			}
		}},
		{"315-view-broker-stats-data", e.peer, func(t *testing.T, answer []byte) { read[protocol.BrokerStatsData](t, answer) }},
	} {
		t.Run(c.file, func(t *testing.T) {
			request := recordedRequest(t, "json-"+c.file+"-request.bin")
			request.Version = protocol.Version4_9_4 // the exporter's library
			answer := c.from.ask(request)
			if err := answer.Err(); err != nil {
				t.Fatal(err)
			}
			c.read(t, answer.Body)
		})
	}
}

func read[T any](t *testing.T, text []byte) (v T) {
	t.Helper()
	if err := protocol.Unmarshal(text, &v); err != nil {
		t.Fatalf("%s: %v", text, err)
	}
	return v
}

// exporterCluster: the exporter looks for the master of every broker of every cluster.
func exporterCluster(t *testing.T, answer []byte) {
	info := read[protocol.ClusterInfo](t, answer)
	for cluster, brokers := range info.ClusterAddrTable {
		for _, name := range brokers {
			if b := info.BrokerAddrTable[name]; b.Cluster != cluster || b.BrokerName != name || b.BrokerAddrs[0] == "" {
				t.Errorf("broker %s of %s is %+v", name, cluster, b)
			}
		}
	}
	if len(info.ClusterAddrTable) != 1 {
		t.Errorf("clusters %v", info.ClusterAddrTable)
	}
}

// exporterRuntime reads runtime info in the order of the exporter's code, and as it does:
// without asking whether a key is there, and as Java reads numbers.
func exporterRuntime(t *testing.T, info map[string]string) {
	long := func(keys string) {
		for key := range strings.FieldsSeq(keys) {
			if _, err := strconv.ParseInt(info[key], 10, 64); err != nil {
				t.Errorf("%s: %v", key, err)
			}
		}
	}
	double := func(key, text string) {
		if _, err := strconv.ParseFloat(text, 64); err != nil {
			t.Errorf("%s: %v", key, err)
		}
	}
	long("msgPutTotalTodayNow")
	for key, text := range info {
		if strings.HasPrefix(key, "scheduleMessageOffset") {
			var delayed, last int64
			if _, err := fmt.Sscanf(text, "%d,%d", &delayed, &last); err != nil {
				t.Errorf("%s=%s: %v", key, text, err)
			}
		}
	}
	for step := range strings.SplitSeq(strings.TrimSuffix(info["putMessageDistributeTime"], " "), " ") {
		parts := strings.Split(step, ":")
		if len(parts) < 2 {
			t.Fatalf("putMessageDistributeTime: %q", step)
		}
		if _, err := strconv.ParseInt(parts[1], 10, 32); err != nil {
			t.Errorf("putMessageDistributeTime: %v", err)
		}
	}
	for _, key := range []string{"putTps", "getMissTps", "getTransferredTps", "getTransferedTps", "getTotalTps", "getFoundTps"} {
		for _, text := range strings.Split(info[key], " ")[:3] {
			double(key, text)
		}
	}
	capacity := strings.Split(info["commitLogDirCapacity"], " ")
	if len(capacity) < 8 {
		t.Fatalf("commitLogDirCapacity: %q", capacity)
	}
	for _, at := range []int{2, 6} { // the unit behind it loses its last character
		double("commitLogDirCapacity", capacity[at])
		if unit := capacity[at+1][:len(capacity[at+1])-1]; unit != "B" && !strings.Contains("KMGTPE", unit[:1]) {
			t.Errorf("commitLogDirCapacity: unit %q", unit)
		}
	}
	long(`sendThreadPoolQueueHeadWaitTimeMills queryThreadPoolQueueHeadWaitTimeMills`)
	double("remainHowManyDataToFlush", strings.Split(info["remainHowManyDataToFlush"], " ")[0])
	long(`msgGetTotalTodayNow queryThreadPoolQueueSize bootTimestamp msgPutTotalYesterdayMorning msgGetTotalYesterdayMorning
		pullThreadPoolQueueSize commitLogMinOffset pullThreadPoolQueueHeadWaitTimeMills dispatchMaxBuffer brokerVersion`)
	double("consumeQueueDiskRatio", info["consumeQueueDiskRatio"])
	long("pageCacheLockTimeMills")
	double("commitLogDiskRatio", info["commitLogDiskRatio"])
	long(`commitLogMaxOffset getMessageEntireTimeMax msgPutTotalTodayMorning putMessageTimesTotal msgGetTotalTodayMorning
		sendThreadPoolQueueSize startAcceptSendRequestTimeStamp putMessageEntireTimeMax earliestMessageTimeStamp
		remainTransientStoreBufferNumbs queryThreadPoolQueueCapacity`)
	double("putMessageAverageSize", info["putMessageAverageSize"])
	long("dispatchBehindBytes putMessageSizeTotal sendThreadPoolQueueCapacity pullThreadPoolQueueCapacity")
	double("putLatency99", info["putLatency99"])
	double("putLatency999", info["putLatency999"])
	if info["runtime"] == "" || info["brokerVersionDesc"] == "" {
		t.Errorf("runtime %q, brokerVersionDesc %q", info["runtime"], info["brokerVersionDesc"])
	}
}

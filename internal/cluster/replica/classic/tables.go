package classic

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"

	"github.com/sluicemq/sluice/internal/storage/apachestore"
	"github.com/sluicemq/sluice/protocol"
)

// The files that the master's tables are written to, relative to the store. Sluice reads Apache's formats.
const (
	topicsFile       = "config/topics.json"
	groupsFile       = "config/subscriptionGroup.json"
	offsetsFile      = "config/consumerOffset.json"
	lightOffsetsFile = "config/lmqConsumerOffset.json"
	delayFile        = "config/delayOffset.json"
	modesFile        = "config/messageRequestMode.json"
	timerMetricsFile = "config/timermetrics"
	timerCheckFile   = "config/timercheck"
	usersFile        = "config/access.json"
	// timerWheelFile tells package delay that timercheck holds Apache's progress. Only its existence counts.
	timerWheelFile = "timerwheel"
)

const (
	// pageRows is the number of topics or groups in one response.
	pageRows = 2000
	// maxPages ends the fetch of a table that changes faster than it can be read.
	maxPages = 500
	// minTimerCheckBytes is the size of a timer checkpoint without its data version.
	minTimerCheckBytes = 32
	maxTimerCheckBytes = 56
)

// A table is the content of one state file.
type table struct {
	name string
	data []byte
}

// tables returns the topics, and the master's other tables except for its users.
func (m *master) tables(ctx context.Context, topics *protocol.TopicConfigSerializeWrapper, lightQueues bool) ([]table, error) {
	groups, err := m.groups(ctx)
	if err != nil {
		return nil, err
	}
	topicsText, topicsErr := encodeTopics(topics)
	groupsText, groupsErr := protocol.Marshal(groups)
	if err := errors.Join(topicsErr, groupsErr); err != nil {
		return nil, fmt.Errorf("cannot encode the master's topics and groups: %w", err)
	}
	tables := []table{{topicsFile, topicsText}, {groupsFile, groupsText}}

	offsets := offsetsFile
	if lightQueues {
		offsets = lightOffsetsFile
	}
	sources := []source{
		{offsets, protocol.GetAllConsumerOffset, checkOffsets},
		{delayFile, protocol.GetAllDelayOffset, checkDelayOffsets},
		{modesFile, protocol.GetAllMessageRequestMode, checkModes},
	}
	if m.enabled("timerWheelEnable") {
		// The marker comes first: without it, a promotion would ignore the checkpoint.
		tables = append(tables, table{timerWheelFile, nil})
		sources = append(sources,
			source{timerCheckFile, protocol.GetTimerCheckPoint, checkTimerCheckpoint},
			source{timerMetricsFile, protocol.GetTimerMetrics, checkTimerMetrics})
	}
	for _, s := range sources {
		resp, err := m.call(ctx, s.code, nil)
		if e, ok := errors.AsType[*protocol.Error](err); ok && e.Code == protocol.RequestCodeNotSupported && s.name == modesFile {
			continue // Apache 4 has no request modes
		}
		if err != nil {
			return nil, err
		}
		if err := s.check(resp.Body); err != nil {
			return nil, fmt.Errorf("cannot use the master's response to %v: %w", s.code, err)
		}
		tables = append(tables, table{s.name, resp.Body})
	}
	return tables, nil
}

// encodeTopics returns the text of topics.json, in which Sluice keeps each mapping of a static topic in its row.
func encodeTopics(topics *protocol.TopicConfigSerializeWrapper) ([]byte, error) {
	rows := make(map[string]protocol.TopicConfigAndQueueMapping, len(topics.TopicConfigTable))
	for name, config := range topics.TopicConfigTable {
		row := protocol.TopicConfigAndQueueMapping{TopicConfig: config}
		if text, static := topics.TopicQueueMappingDetailMap[name]; static {
			if err := protocol.Unmarshal(text, &row.MappingDetail); err != nil {
				return nil, fmt.Errorf("mapping of static topic %s: %w", name, err)
			}
		}
		rows[name] = row
	}
	return protocol.Marshal(struct {
		DataVersion protocol.DataVersion                           `json:"dataVersion"`
		Rows        map[string]protocol.TopicConfigAndQueueMapping `json:"topicConfigTable"`
		HasMappings bool                                           `json:"hasMappings"`
	}{topics.DataVersion, rows, true})
}

// A source is a table whose file is the body of one response.
type source struct {
	name  string
	code  protocol.RequestCode
	check func(body []byte) error // fails if a broker could not load it
}

var errNoRows = errors.New("the table is missing")

// checkJSON decodes a body as a T, for which hasRows must be true.
func checkJSON[T any](body []byte, hasRows func(*T) bool) error {
	var decoded T
	if err := protocol.Unmarshal(body, &decoded); err != nil {
		return err
	}
	if !hasRows(&decoded) {
		return errNoRows
	}
	return nil
}

func checkOffsets(body []byte) error {
	return checkJSON(body, func(t *protocol.ConsumerOffsetSerializeWrapper) bool { return t.OffsetTable != nil })
}

func checkModes(body []byte) error {
	return checkJSON(body, func(t *protocol.MessageRequestModes) bool { return t.Modes != nil })
}

func checkDelayOffsets(body []byte) error {
	type delayOffsets struct {
		OffsetTable map[int32]int64 `json:"offsetTable"`
	}
	return checkJSON(body, func(t *delayOffsets) bool { return t.OffsetTable != nil })
}

func checkTimerMetrics(body []byte) error {
	type metrics struct {
		TimingCount map[string]struct{} `json:"timingCount"`
	}
	return checkJSON(body, func(t *metrics) bool { return t.TimingCount != nil })
}

func checkTimerCheckpoint(body []byte) error {
	if len(body) < minTimerCheckBytes || len(body) > maxTimerCheckBytes {
		return fmt.Errorf("it has %d bytes, want %d to %d", len(body), minTimerCheckBytes, maxTimerCheckBytes)
	}
	return nil
}

// A page is a part of a table. Its total is absent if the master sent the whole table.
type page[Row any] struct {
	version protocol.DataVersion
	rows    map[string]Row
	total   protocol.Opt[int32]
}

// fetchPages joins the pages of one version of a table. get returns the page that begins with row
// first, or the first page if the master's version is not the given one, which is JSON.
func fetchPages[Row any](get func(first protocol.Opt[int32], version string) (page[Row], error)) (page[Row], error) {
	var all page[Row]
	var version []byte
	for range maxPages {
		p, err := get(protocol.Some(int32(len(all.rows))), string(version))
		switch {
		case err != nil:
			return all, err
		case p.rows == nil:
			return all, errNoRows
		case all.rows == nil || p.version != all.version:
			all = p
			if version, err = protocol.Marshal(p.version); err != nil {
				return all, err
			}
		default:
			maps.Copy(all.rows, p.rows)
		}
		if !p.total.Present || len(all.rows) >= int(p.total.Value) {
			return all, nil
		}
	}
	return all, fmt.Errorf("the table is incomplete after %d pages", maxPages)
}

// topics returns the master's topics. If Sluice would serve one wrongly, the error wraps ErrMismatch.
func (m *master) topics(ctx context.Context) (*protocol.TopicConfigSerializeWrapper, error) {
	mappings := map[string]protocol.RawBody{}
	all, err := fetchPages(func(first protocol.Opt[int32], version string) (p page[protocol.TopicConfig], err error) {
		body, resp, err := fetch[protocol.TopicConfigSerializeWrapper](ctx, m, protocol.GetAllTopicConfig,
			&protocol.GetAllTopicConfigRequest{TopicSeq: first, DataVersion: version, MaxTopicNum: protocol.Some[int32](pageRows)})
		var h protocol.GetAllTopicConfigResponse
		if err == nil {
			err = cmp.Or(resp.DecodeHeader(&h), apachestore.CheckTopics(&body))
		}
		for name := range body.TopicConfigTable { // a page of an older version may have had it
			delete(mappings, name)
		}
		maps.Copy(mappings, body.TopicQueueMappingDetailMap)
		return page[protocol.TopicConfig]{body.DataVersion, body.TopicConfigTable, h.TotalTopicNum}, err
	})
	if errors.Is(err, apachestore.ErrUnsupported) {
		return nil, fmt.Errorf("%w: it has %w", ErrMismatch, err)
	}
	if err != nil {
		return nil, fmt.Errorf("cannot fetch the master's topics: %w", err)
	}
	return &protocol.TopicConfigSerializeWrapper{DataVersion: all.version, TopicConfigTable: all.rows, TopicQueueMappingDetailMap: mappings}, nil
}

func (m *master) groups(ctx context.Context) (*protocol.SubscriptionGroupWrapper, error) {
	forbidden := map[string]map[string]int32{}
	var forbiddenVersion protocol.DataVersion
	all, err := fetchPages(func(first protocol.Opt[int32], version string) (p page[protocol.SubscriptionGroupConfig], err error) {
		body, resp, err := fetch[protocol.SubscriptionGroupWrapper](ctx, m, protocol.GetAllSubscriptionGroupConfig,
			&protocol.GetAllSubscriptionGroupRequest{GroupSeq: first, DataVersion: version, MaxGroupNum: protocol.Some[int32](pageRows)})
		var h protocol.GetAllSubscriptionGroupResponse
		if err == nil {
			err = resp.DecodeHeader(&h)
		}
		if body.DataVersion != forbiddenVersion {
			clear(forbidden)
			forbiddenVersion = body.DataVersion
		}
		maps.Copy(forbidden, body.ForbiddenTable)
		return page[protocol.SubscriptionGroupConfig]{body.DataVersion, body.SubscriptionGroupTable, h.TotalGroupNum}, err
	})
	if err != nil {
		return nil, fmt.Errorf("cannot fetch the master's groups: %w", err)
	}
	return &protocol.SubscriptionGroupWrapper{DataVersion: all.version, SubscriptionGroupTable: all.rows, ForbiddenTable: forbidden}, nil
}

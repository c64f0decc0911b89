package broker

import (
	"bytes"
	"fmt"
	"io/fs"
	"maps"
	"math"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/protocol"
)

// changes are the requests that are there to change something, or that make the group or
// topic that they name. Whatever else a broker serves must leave everything as it was.
var changes = []protocol.RequestCode{
	protocol.SendMessage, protocol.SendMessageV2, protocol.SendBatchMessage, protocol.ConsumerSendMsgBack,
	protocol.SendReplyMessage, protocol.SendReplyMessageV2, protocol.RecallMessage,
	protocol.EndTransaction, protocol.ResumeCheckHalfMessage,
	protocol.PullMessage, protocol.LitePullMessage, protocol.UpdateConsumerOffset,
	protocol.PopMessage, protocol.AckMessage, protocol.BatchAckMessage, protocol.ChangeMessageInvisibleTime, protocol.PopRollback,
	protocol.Heartbeat, protocol.UnregisterClient, protocol.LockBatchMQ, protocol.UnlockBatchMQ,

	protocol.UpdateAndCreateTopic, protocol.UpdateAndCreateTopicList, protocol.DeleteTopicInBroker,
	protocol.UpdateAndCreateSubscriptionGroup, protocol.UpdateAndCreateSubscriptionGroupList, protocol.DeleteSubscriptionGroup,
	protocol.UpdateAndGetGroupForbidden, protocol.SetMessageRequestMode, protocol.InvokeBrokerToResetOffset, protocol.CloneGroupOffset,
	protocol.UpdateBrokerConfig, protocol.CleanExpiredConsumeQueue, protocol.DeleteExpiredCommitLog, protocol.CleanUnusedTopic,
	protocol.AuthCreateUser, protocol.AuthUpdateUser, protocol.AuthDeleteUser,
	protocol.AuthCreateACL, protocol.AuthUpdateACL, protocol.AuthDeleteACL,
}

// oddArguments are ways to fill a header's fields.
var oddArguments = map[string]func(field string) (value string, given bool){
	"none":  func(string) (string, bool) { return "", false },
	"empty": func(string) (string, bool) { return "", true },
	"known": func(field string) (string, bool) {
		switch {
		case field == "msgId":
			return "7F00000100002A9F0000000000000000", true
		case strings.Contains(strings.ToLower(field), "topic"):
			return "t", true
		case isName(field):
			return "g", true
		}
		return "0", true
	},
	"unknown": func(field string) (string, bool) {
		if isName(field) {
			return "nobody", true
		}
		return "1", true
	},
	"large": func(field string) (string, bool) {
		if isName(field) {
			return strings.Repeat("n", 300), true
		}
		return strconv.FormatInt(math.MaxInt64, 10), true
	},
	"hostile": func(field string) (string, bool) {
		if isName(field) {
			return "../../../x", true
		}
		return "-1", true
	},
}

// TestNoQueryChangesState (fault F29) asks everything that is no change, with all kinds of
// arguments, and finds tables and store as they were, to the byte.
func TestNoQueryChangesState(t *testing.T) {
	fixture.Slow(t)
	simulate(t, testNoQueryChangesState)
}

func testNoQueryChangesState(t *testing.T) {
	dir := t.TempDir()
	e := start(t, dir, nil)
	e.createTopic("t", 2)
	e.createGroup("g")
	e.mustSend("t", 0, "KEYS\x01g\x02", "x")
	e.want(e.commit("t", "g", 0, 1), protocol.Success)
	e.set("defaultTopicQueueNums=5")
	e.heartbeat("g", "g", subscription("t", "*"))
	for range 2 { // what a life alone changes, it has changed
		e.stop()
		e = start(t, dir, nil)
	}
	e.stop()
	before := stateOf(t, dir)

	e = start(t, dir, nil)
	e.join(t).heartbeat("g", "g", subscription("t", "*"))
	fields, asked := fieldNames(t), 0
	for _, code := range Codes() {
		if slices.Contains(changes, code) {
			continue
		}
		asked++
		for kind, argument := range oddArguments {
			request := protocol.NewRequest(code, nil, nil)
			for _, field := range fields {
				if value, ok := argument(field); ok && !isWait(field) {
					request.AddField(field, value)
				}
			}
			if kind == "hostile" {
				request.Body = []byte(`{"topic":"../x","group":"../x"}`)
			}
			if answer := e.ask(request); strings.HasPrefix(answer.Remark, "panic") {
				t.Errorf("%s with %s arguments: %s", code, kind, answer.Remark)
			}
		}
	}
	if asked < 15 {
		t.Errorf("only %d queries", asked)
	}
	for range 1000 {
		e.must(protocol.GetBrokerConfig, nil, nil)
	}
	e.stop()
	after := stateOf(t, dir)
	for _, path := range slices.Sorted(maps.Keys(after)) {
		if was, ok := before[path]; !ok {
			t.Errorf("%s is new", path)
		} else if !bytes.Equal(was, after[path]) {
			t.Errorf("%s has changed, from %s", path, difference(was, after[path]))
		}
		delete(before, path)
	}
	if len(before) > 0 {
		t.Errorf("gone: %q", slices.Sorted(maps.Keys(before)))
	}
}

// difference shows where two texts part.
func difference(a, b []byte) string {
	at := 0
	for at < min(len(a), len(b)) && a[at] == b[at] {
		at++
	}
	around := func(text []byte) []byte { return text[max(0, min(at, len(text))-50):min(at+50, len(text))] }
	return fmt.Sprintf("%q to %q", around(a), around(b))
}

// stateOf reads the tables and the store of a stopped broker, but for what each life of a
// process writes anew.
func stateOf(t *testing.T, dir string) map[string][]byte {
	t.Helper()
	state := map[string][]byte{}
	err := filepath.WalkDir(dir, func(path string, d fs.DirEntry, err error) error {
		name, _ := filepath.Rel(dir, path)
		if err != nil || d.IsDir() || name == "checkpoint" || name == "ballast" || name == "manifest" ||
			strings.HasPrefix(name, "cursors.json") || strings.HasPrefix(name, "clock.json") || strings.HasSuffix(name, ".tmp") {
			return err
		}
		text, err := os.ReadFile(path)
		state[name] = text
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	return state
}

package apachestore_test

import (
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/fstest"

	"github.com/sluicemq/sluice/internal/cluster/replica"
	"github.com/sluicemq/sluice/internal/storage/apachestore"
	"github.com/sluicemq/sluice/spool"
	"github.com/sluicemq/sluice/spool/offline"
)

// files maps paths to contents. A path that ends in a slash is a directory, and the content absent removes a file.
type files map[string]string

const (
	absent    = "\x00"
	firstFile = "00000000000000000000"
	// staticTopic is as Apache 5.4.0 writes it, with a key without quotes.
	staticTopic = `{"topicQueueMappingInfoMap":{"fixed":{"bname":"a","hostedQueues":{0:[{"bname":"a","gen":0}]},"topic":"fixed"}}}`
)

func topicWith(attribute, value string) string {
	return fmt.Sprintf(`{"topicConfigTable":{"orders":{"topicName":"orders","attributes":{%q:%q}}}}`, attribute, value)
}

// ordinaryStore returns a store with the traces of unused features that Apache leaves, and with changes applied.
func ordinaryStore(changes ...files) fstest.MapFS {
	all := files{
		"lock": "lock", "abort.bak": "", "commitlog/" + firstFile: "1234", "commitlog/00000000000000000004": "1234",
		"consumequeue/orders/0/" + firstFile: "x", "consumequeue/topic.log/0/" + firstFile: "x",
		"config/topics.json":              topicWith("message.type", "FIFO"),
		"config/topics.json.bak":          topicWith("queue.type", "BatchCQ"),
		"config/topicQueueMapping.json":   `{"topicQueueMappingInfoMap":{}}`,
		"config/tieredStoreMetadata.json": `{"topicMetadataTable":{},"commitLogFileSegmentTable":{}}`,
		"compaction/position-checkpoint":  "{}", "compaction/compactionLog/deleted/0/" + firstFile: "x",
		"batchconsumequeue/deleted/0/": "", "consumequeue_ext/": "", "epochFileCheckpoint": "1", "brokerIdentity": "a",
	}
	for _, db := range []string{"rocksdbstore", "kvStore", "config/users", "config/acls"} {
		maps.Copy(all, files{db + "/CURRENT": "MANIFEST-000005", db + "/MANIFEST-000005": "x", db + "/LOG": "x", db + "/000004.log": ""})
	}
	for _, c := range changes {
		maps.Copy(all, c)
	}
	store := fstest.MapFS{}
	for name, content := range all {
		if dir, ok := strings.CutSuffix(name, "/"); ok {
			store[dir] = &fstest.MapFile{Mode: fs.ModeDir}
		} else if content != absent {
			store[name] = &fstest.MapFile{Data: []byte(content)}
		}
	}
	return store
}

func TestOrdinaryStoresPass(t *testing.T) {
	for name, store := range map[string]fstest.MapFS{
		"empty":                 {},
		"ordinary":              ordinaryStore(),
		"explicit defaults":     ordinaryStore(files{"config/topics.json": topicWith("queue.type", "SimpleCQ")}),
		"priority topic":        ordinaryStore(files{"config/topics.json": topicWith("message.type", "PRIORITY")}),
		"static topic":          ordinaryStore(files{"config/topicQueueMapping.json": staticTopic}),
		"replaced lost segment": ordinaryStore(files{"commitlog/00000000000000000008": "", "commitlog/00000000000000000012": "1234"}),
	} {
		if err := apachestore.Check(store, "."); err != nil {
			t.Errorf("%s: %v", name, err)
		}
	}
}

func TestUnsupportedFeaturesAreRefused(t *testing.T) {
	for _, tt := range []struct {
		want     string
		readable bool
		changes  files
	}{
		{"BatchCQ): orders", false, files{"config/topics.json": topicWith("queue.type", "BatchCQ")}},
		{"BatchCQ): orders", false, files{"config/topics.json": `{"topicCon`}}, // from the backup
		{"BatchCQ): batchconsumequeue", false, files{"batchconsumequeue/b/0/" + firstFile: "x"}},
		{"COMPACTION): orders", false, files{"config/topics.json": topicWith("cleanup.policy", "COMPACTION")}},
		{"COMPACTION): compaction/compactionLog", false, files{"config/topics.json": absent, "config/topics.json.bak": absent}},
		{"LITE): orders", true, files{"config/topics.json": topicWith("message.type", "LITE")}},
		{"DLedger commit log: dledger-n0", false, files{"dledger-n0/data/" + firstFile: "x"}},
		{"commitlog has none", true, files{"commitlog/" + firstFile: absent, "commitlog/00000000000000000004": absent}},
		{"commitlog/00000000000000000008 is missing", true, files{"commitlog/00000000000000000012": "1234"}},
		{"tiered storage", false, files{"config/tieredStoreMetadata.json": `{"commitLogFileSegmentTable":{"a/orders/0":{0:{"size":9}}}}`}},
		{"consume queues in RocksDB", false, files{"consumequeue/000010.sst": "x"}},
		{"enableConsumeQueueExt", false, files{"consumequeue_ext/orders/0/" + firstFile: "x"}},
		{": config/consumerOffsets, config/topics.", true, files{"config/topics/000011.sst": "x", "config/consumerOffsets/000004.log": "x"}},
		{": config/metadata, config/rdb.", true, files{"config/rdb/000011.sst": "x", "config/metadata/000011.sst": "x"}},
		{"timerRocksDBEnable", true, files{"rocksdbstore/000013.sst": "x"}},
		{"pop state", true, files{"kvStore/000004.log": "x"}},
		{"ACL rules in RocksDB: config/users.", true, files{"config/users/000009.sst": "x"}},
	} {
		for _, apache := range []files{{}, {"lock": absent}, {"format.json": "{}"}} {
			err := apachestore.Check(ordinaryStore(tt.changes, apache), ".")
			if !errors.Is(err, apachestore.ErrUnsupported) || !strings.Contains(err.Error(), tt.want) {
				t.Errorf("with %q: got %v, want %q", apache, err, tt.want)
			}
		}
		if err := apachestore.CheckReadable(ordinaryStore(tt.changes), "."); (err == nil) != tt.readable {
			t.Errorf("%s: CheckReadable returned %v", tt.want, err)
		}
		for _, sluice := range []files{{"lock": "sluice\n"}, {"lock": absent, "format.json": "{}"}} {
			if err := apachestore.Check(ordinaryStore(tt.changes, sluice), "."); err != nil {
				t.Errorf("a store that Sluice has taken over, with %q: %v", sluice, err)
			}
		}
	}
}

type unreadableDirs struct{ fstest.MapFS }

func (unreadableDirs) ReadDir(string) ([]fs.DirEntry, error) { return nil, fs.ErrPermission }

func TestUnreadableStoreDoesNotPass(t *testing.T) {
	if err := apachestore.Check(unreadableDirs{ordinaryStore()}, "."); !errors.Is(err, fs.ErrPermission) {
		t.Errorf("got %v, want the read error", err)
	}
}

func readTree(t *testing.T, dir string) files {
	t.Helper()
	tree := files{}
	err := filepath.WalkDir(dir, func(path string, e fs.DirEntry, err error) error {
		var data []byte
		if err == nil && !e.IsDir() {
			data, err = os.ReadFile(path)
		}
		tree[path] = string(data)
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	return tree
}

func TestRefusalChangesNothing(t *testing.T) {
	for name, open := range map[string]func(dir string) error{
		"spool":   func(dir string) error { _, err := spool.Open(spool.Options{Dir: dir}); return err },
		"offline": func(dir string) error { _, err := offline.Open(dir); return err },
		"replica": func(dir string) error {
			_, err := replica.Open(replica.Options{Store: spool.Options{Dir: dir}})
			return err
		},
	} {
		dir := t.TempDir()
		if err := os.CopyFS(dir, ordinaryStore(files{"lock": absent, "config/topics.json": topicWith("queue.type", "BatchCQ")})); err != nil {
			t.Fatal(err)
		}
		before := readTree(t, dir)
		if err := open(dir); !errors.Is(err, apachestore.ErrUnsupported) {
			t.Errorf("%s: got %v, want a refusal", name, err)
		}
		if after := readTree(t, dir); !maps.Equal(before, after) {
			t.Errorf("%s changed the store from %q to %q", name, before, after)
		}
	}
}

package apachestore

import (
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"

	"github.com/sluicemq/sluice/protocol"
)

// A store is a directory under inspection. Its methods take relative paths, and treat a missing path as empty.
type store struct {
	fs  FS
	dir string
	err error // the first failed read

	topics map[string]protocol.TopicConfig
}

func (s *store) fail(err error) {
	if s.err == nil && err != nil && !errors.Is(err, fs.ErrNotExist) && !errors.Is(err, syscall.ENOTDIR) {
		s.err = fmt.Errorf("cannot check the store for features of Apache RocketMQ: %w", err)
	}
}

func (s *store) read(name string) []byte {
	data, err := s.fs.ReadFile(filepath.Join(s.dir, name))
	s.fail(err)
	return data
}

func (s *store) list(name string) []fs.DirEntry {
	entries, err := s.fs.ReadDir(filepath.Join(s.dir, name))
	s.fail(err)
	return entries
}

func (s *store) size(name string) int64 {
	info, err := s.fs.Stat(filepath.Join(s.dir, name))
	if err != nil {
		s.fail(err)
		return 0
	}
	return info.Size()
}

// ownedBySluice reports whether Sluice had the store last. Each broker writes its own text into the lock
// file. If that is lost, format.json shows that Sluice has opened the store.
func (s *store) ownedBySluice() bool {
	owner := string(s.read("lock"))
	return strings.HasPrefix(owner, "sluice") || !strings.HasPrefix(owner, "lock") && s.size("format.json") > 0
}

// loadTable decodes a JSON file, or else its backup, as Apache does. It returns the name of the file that it used.
// If neither is valid, it returns the zero T.
func loadTable[T any](s *store, name string) (table T, file string) {
	for _, file := range []string{name, name + ".bak"} {
		var decoded T
		if data := s.read(file); len(data) > 0 && protocol.Unmarshal(data, &decoded) == nil {
			return decoded, file
		}
	}
	return table, ""
}

// names is a JSON object of which only the keys matter.
type names = map[string]struct{}

func (s *store) loadTables() {
	topics, _ := loadTable[protocol.TopicConfigSerializeWrapper](s, "config/topics.json")
	s.topics = topics.TopicConfigTable
}

func withAttribute(name, value string) func(*store) []string {
	return func(s *store) (found []string) {
		for topic, c := range s.topics {
			if c.Attributes[name] == value {
				found = append(found, topic)
			}
		}
		return found
	}
}

// nonEmptyTree finds dir if there is a file anywhere below it.
func nonEmptyTree(dir string) func(*store) []string {
	return func(s *store) []string {
		if s.hasFiles(dir) {
			return []string{dir}
		}
		return nil
	}
}

func (s *store) hasFiles(dir string) bool {
	return slices.ContainsFunc(s.list(dir), func(e fs.DirEntry) bool {
		return !e.IsDir() || s.hasFiles(filepath.Join(dir, e.Name()))
	})
}

// usedRocksDB finds the databases that were ever written to: they have a table file or a write-ahead log with content.
func usedRocksDB(dirs ...string) func(*store) []string {
	return func(s *store) []string {
		return slices.DeleteFunc(slices.Clone(dirs), func(dir string) bool {
			return !slices.ContainsFunc(s.list(dir), func(e fs.DirEntry) bool {
				ext := filepath.Ext(e.Name())
				return (ext == ".sst" || ext == ".log") && !e.IsDir() && s.size(filepath.Join(dir, e.Name())) > 0
			})
		})
	}
}

// compactionLogs counts only if the topic table is lost, because Apache keeps the logs of deleted topics.
func (s *store) compactionLogs() []string {
	if len(s.topics) > 0 {
		return nil
	}
	return nonEmptyTree("compaction/compactionLog")(s)
}

func (s *store) dledgerDirs() (found []string) {
	for _, e := range s.list(".") {
		if strings.HasPrefix(e.Name(), "dledger-") && s.hasFiles(e.Name()) {
			found = append(found, e.Name())
		}
	}
	return found
}

// missingSegments finds a log that is in another directory, or spread over several. Recovery would take
// the absent segments for lost, and drop their queue entries.
func (s *store) missingSegments() (found []string) {
	var bases []int64
	var size int64
	for _, e := range s.list("commitlog") {
		base, err := strconv.ParseInt(e.Name(), 10, 64)
		if err == nil && len(e.Name()) == 20 {
			bases, size = append(bases, base), max(size, s.size(filepath.Join("commitlog", e.Name())))
		}
	}
	if len(bases) == 0 && s.hasFiles("consumequeue") && len(s.dledgerDirs()) == 0 {
		return []string{"consumequeue has files, but commitlog has none"}
	}
	for i := 1; i < len(bases); i++ {
		if gap := bases[i] - bases[i-1]; size > 0 && gap > size && gap%size == 0 {
			found = append(found, fmt.Sprintf("commitlog/%020d is missing", bases[i-1]+size))
		}
	}
	return found
}

func (s *store) tieredMetadata() []string {
	metadata, file := loadTable[struct {
		Topics   names `json:"topicMetadataTable"`
		Segments names `json:"commitLogFileSegmentTable"`
	}](s, "config/tieredStoreMetadata.json")
	if len(metadata.Topics)+len(metadata.Segments) == 0 {
		return nil
	}
	return []string{file}
}

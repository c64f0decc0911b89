package topics

import (
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"

	"github.com/sluicemq/sluice/broker/statefile"
	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/spool/segment"
)

// apacheMappings is the text of topicQueueMapping.json, where Apache's broker keeps the mappings. Sluice keeps
// each in its topic's row, so that both change in one step, and uses this file only to exchange stores.
type apacheMappings struct {
	DataVersion protocol.DataVersion                         `json:"dataVersion"`
	Mappings    map[string]*protocol.TopicQueueMappingDetail `json:"topicQueueMappingInfoMap"`
}

// A mappingFile is the topicQueueMapping.json beside a table.
type mappingFile struct {
	fs   segment.FS
	path string
}

func mappingFileOf(fsys segment.FS, table string) mappingFile {
	return mappingFile{fsys, filepath.Join(filepath.Dir(table), "topicQueueMapping.json")}
}

func openMappingFile(t *Table) *statefile.File[apacheMappings] {
	return statefile.New(t.apache.fs, t.apache.path, t.o.Logger, func(*apacheMappings) error { return nil })
}

// importMappings adds the mappings of Apache's file to a table that another program wrote last. They are saved
// in one change with topicsFile.HasMappings, so after a power cut a start imports all of them or none.
func (t *Table) importMappings() error {
	loaded, err := openMappingFile(t).Load()
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return fmt.Errorf("cannot read the static topics: %w", err)
	}
	return t.rows.Change(func(now *View) (changes, error) {
		next := changes{}
		for name, detail := range loaded.Mappings {
			old := now.Get(name)
			if old == nil || detail == nil {
				continue
			}
			next[name] = old.Unmapped()
			if next[name].Mapping, err = newMapping(*detail); err != nil {
				return nil, fmt.Errorf("cannot use the mapping of static topic %s in %s: %w", name, t.apache.path, err)
			}
		}
		return next, nil
	})
}

// exportMappings writes Apache's file, unless the store has neither it nor a static topic.
func (t *Table) exportMappings() error {
	if t.apache.fs == nil { // a slave's copy
		return nil
	}
	view := t.View()
	all := apacheMappings{DataVersion: view.Version(), Mappings: map[string]*protocol.TopicQueueMappingDetail{}}
	for name, topic := range view.All() {
		if topic.Mapping != nil {
			all.Mappings[name] = topic.Mapping.Detail()
		}
	}
	if _, err := t.apache.fs.Stat(t.apache.path); len(all.Mappings) == 0 && err != nil {
		return nil
	}
	file := openMappingFile(t)
	if _, _, err := file.LoadOrSetAside(t.o.Now()); err != nil {
		return err
	}
	return file.Rewrite(&all)
}

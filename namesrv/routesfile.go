package namesrv

import (
	"encoding/json"
	"fmt"
	"path/filepath"
	"time"

	"github.com/sluicemq/sluice/internal/storage/state"
)

// routesFile is the content of routes.json. It has the registered groups too, because one may stop while the
// name server is down. After a start each group is absent until it registers.
type routesFile struct {
	Groups groupRecords `json:"groups"`
}

// openRoutesFile loads the file beside o.KVPath into a table that is not in use yet, and returns the Saver of the
// table's changes. A crash loses the changes of the last moment, which the brokers register again.
func openRoutesFile(t *RouteTable, o *Options) (*state.Saver, error) {
	file := state.NewFile(o.FS, filepath.Join(filepath.Dir(o.KVPath), "routes.json"), o.Logger)
	_, err := file.Load(func(data []byte) error {
		var f routesFile
		err := json.Unmarshal(data, &f)
		if err == nil && f.Groups != nil {
			t.absent = f.Groups
		}
		return err
	})
	if err != nil {
		return nil, fmt.Errorf("cannot load the name server's routes: %w", err)
	}
	saver := state.NewSaver(state.SaverOptions{
		Save:  func() error { return file.Save(state.Encoded(json.Marshal(routesFile{t.records()}))) },
		Delay: 250 * time.Millisecond, Retry: 5 * time.Second,
		Logger: o.Logger, Subject: "the routes", Effect: "a restart may forget the queues of brokers that are away",
	})
	t.changed = func() { saver.Changed() }
	return saver, nil
}

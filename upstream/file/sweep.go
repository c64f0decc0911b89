package file

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"math/rand/v2"
	"net/url"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/sluicemq/sluice/internal/observe/health"
	"github.com/sluicemq/sluice/internal/sched/wake"
	"github.com/sluicemq/sluice/internal/text/redact"
)

// The sweep removes the remains of uploads whose closing message never arrives. It counts the hours for which it has
// seen a staged file unchanged, so neither a wrong clock nor a stopped core can end an upload that would continue.
const (
	sweepInterval = time.Hour
	maxIdleHours  = 30 * 24
	reportedHours = 7 * 24
	// markerLife may rest on the clock: without its marker, a repeated upload costs at worst a dead letter.
	markerLife = 30 * 24 * time.Hour
	// maxReported bounds the list of abandoned uploads. The log names all.
	maxReported = 20
)

// uploadAbandoned is reported for a week after a directory has removed the start of a file whose next piece has not arrived for 30 days.
var uploadAbandoned = health.Kind{Code: "upload-abandoned", Severity: health.Notice,
	Fix: "Send the file again at its site. 'sluice gaps' there shows whether its other pieces were dropped."}

// sweepState is what one sender has seen of the staged files.
type sweepState struct {
	Idle      map[string]idleFile `json:"idle"` // by name
	Abandoned []abandonedUpload   `json:"abandoned,omitempty"`
}

type idleFile struct {
	Size  int64 `json:"size"`
	Hours int   `json:"hours"`
}

type abandonedUpload struct {
	Name  string `json:"name"`  // ORIGIN/NAME
	Hours int    `json:"hours"` // since its removal
}

// Serve sweeps until ctx ends.
func (d *Driver) Serve(ctx context.Context) error {
	for hours := 0; ; hours = 1 {
		err := d.use(func(dir *directory) error {
			if dir.id == "" {
				return nil
			}
			return cmp.Or(dir.sweepStaged(hours), dir.sweepMarkers(byte(rand.Uint32())))
		})
		if err != nil { // the status shows an outage
			d.o.Logger.Debug("cannot look for abandoned uploads", "err", err)
		}
		if !wake.Sleep(ctx, sweepInterval) {
			return nil
		}
	}
}

// sweepStaged adds hours to the age of the staged files that have not grown, and removes the abandoned ones.
func (dir *directory) sweepStaged(hours int) error {
	var s sweepState
	save, err := dir.load(dir.state("sweep-"+digestOf(dir.Ledger().Edge())), &s)
	if err != nil {
		return err
	}
	entries, err := dir.fs.ReadDir(dir.state(stagedDir))
	if err != nil || len(entries)+len(s.Idle)+len(s.Abandoned) == 0 {
		return err
	}
	for i := range s.Abandoned {
		s.Abandoned[i].Hours += hours
	}
	s.Abandoned = slices.DeleteFunc(s.Abandoned, func(a abandonedUpload) bool { return a.Hours > reportedHours })

	seen := s.Idle
	s.Idle = map[string]idleFile{}
	for _, entry := range entries {
		name := entry.Name()
		info, err := dir.fs.Stat(dir.state(stagedDir, name))
		if err != nil { // it has just been published
			continue
		}
		idle := idleFile{Size: info.Size()}
		if before, known := seen[name]; known && before.Size == idle.Size {
			idle.Hours = before.Hours + hours
		}
		if idle.Hours < maxIdleHours || dir.remove(dir.state(stagedDir, name)) != nil {
			s.Idle[name] = idle
		} else if upload := dir.openUpload(name); upload != "" {
			dir.o.Logger.Warn("no piece of a file has arrived for 30 days; removed its start", "file", redact.Quote(upload), "bytes", idle.Size)
			s.Abandoned = append(s.Abandoned, abandonedUpload{Name: upload})
		}
	}
	s.Abandoned = s.Abandoned[max(len(s.Abandoned)-maxReported, 0):]
	dir.abandoned.Store(&s.Abandoned)
	return save()
}

// openUpload returns the origin and name in the name of a staged file, or "" if that is left over from an ordinary
// message or a closed upload.
func (dir *directory) openUpload(staged string) string {
	key, escaped, _ := strings.Cut(staged, "-")
	if len(key) < 2 {
		return ""
	}
	for _, suffix := range []string{doneSuffix, brokenSuffix} {
		if _, err := dir.fs.Stat(dir.marker(key, suffix)); err == nil {
			return ""
		}
	}
	name, _ := url.QueryUnescape(escaped) // empty if it was cut within an escape
	return cmp.Or(name, escaped)
}

// sweepMarkers removes the old markers of one subdirectory.
func (dir *directory) sweepMarkers(part byte) error {
	path := dir.state(closedDir, fmt.Sprintf("%02x", part))
	entries, err := dir.fs.ReadDir(path)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	for _, entry := range entries {
		marker := filepath.Join(path, entry.Name())
		if info, failed := dir.fs.Stat(marker); failed == nil && time.Since(info.ModTime()).Abs() > markerLife {
			err = cmp.Or(err, dir.remove(marker))
		}
	}
	return err
}

// problems implements forward.Features.Problems.
func (d *Driver) problems(upstream string) (found health.List) {
	abandoned := d.abandoned.Load()
	if abandoned == nil || len(*abandoned) == 0 {
		return nil
	}
	var names []string
	for _, a := range *abandoned {
		names = append(names, a.Name)
	}
	found.Addf(uploadAbandoned, upstream, "upstream %s has removed the start of files whose next piece has not arrived for 30 days: %s",
		upstream, redact.Quote(strings.Join(names, ", ")))
	return found
}

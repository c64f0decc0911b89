package state

import (
	"log/slog"
	"maps"
	"path/filepath"
	"slices"
	"sync"

	"github.com/sluicemq/sluice/internal/observe/health"
	"github.com/sluicemq/sluice/internal/sched/longlock"
	"github.com/sluicemq/sluice/spool/segment"
)

const (
	problemsName = "problems.json"
	maxProblems  = 100 // of one kind; later ones are only logged
)

// A Store is the state files of one directory, which the caller has locked. It is safe for concurrent use.
//
// Lock order: saving, then changing or the manifest's lock.
type Store struct {
	fs       segment.FS
	root     string
	log      *slog.Logger
	manifest manifest

	saving longlock.Mutex
	file   *File          // of the problems
	saved  []savedProblem // the list in the file

	changing sync.Mutex                // never held during I/O
	problems []savedProblem            // replaced, never changed in place
	failures map[string]health.Problem // of each file whose last save failed, by name
}

type savedProblem struct {
	Code    string `json:"code"`
	Subject string `json:"subject"`
	Cause   string `json:"cause"`
	Fix     string `json:"fix"`
}

type problemList struct {
	Problems []savedProblem `json:"problems"`
}

// OpenStore reads the manifest and the problems of a directory. It creates no file until there is something to note.
// foreign says that another program has used the directory since, which voids the manifest.
func OpenStore(fsys segment.FS, root string, foreign bool, log *slog.Logger) (*Store, error) {
	s := &Store{fs: fsys, root: root, log: log, manifest: manifest{fs: fsys, path: filepath.Join(root, manifestName)}}
	s.failures = map[string]health.Problem{}
	if err := s.manifest.load(); err != nil {
		log.Warn("cannot repair the manifest; deleted or restored state files may go unnoticed", "err", err)
	}
	if foreign {
		if err := s.Forget(func(string) bool { return true }); err != nil {
			s.Close()
			return nil, err
		}
	}
	file := NewFile(s.On(fsys), filepath.Join(root, problemsName), log)
	loaded, err := LoadJSON[problemList](file, nil)
	if err != nil {
		s.Close()
		return nil, err
	}
	if loaded != nil { // the list in memory has at most the loss of this file
		s.saved = loaded.Problems
		s.change(func(list []savedProblem) []savedProblem { return slices.Concat(loaded.Problems, list) })
	}
	s.file = file
	s.Save()
	return s, nil
}

// Close saves what is unsaved, as far as it can, and releases the files.
func (s *Store) Close() {
	s.Save()
	s.manifest.close()
}

// storeFS is a file system that leads to a Store.
type storeFS struct {
	segment.FS
	store *Store
}

// Private implements segment.Private.
func (f storeFS) Private() segment.FS { return storeFS{segment.Private(f.FS), f.store} }

// On returns fsys, marked so that the files opened on it below the store's directory belong to the store.
// A nil fsys is the operating system's.
func (s *Store) On(fsys segment.FS) segment.FS {
	if marked, ok := fsys.(storeFS); ok {
		fsys = marked.FS
	} else if fsys == nil {
		fsys = segment.OS()
	}
	return storeFS{fsys, s}
}

// FS returns the marked file system on which the store was opened. Its syncs wait for no slave.
func (s *Store) FS() segment.FS { return s.On(s.fs) }

// Forget durably stops expecting the files whose relative path matches. Call it before they are removed or
// replaced by other means than their File.
func (s *Store) Forget(matches func(rel string) bool) error {
	return s.manifest.lower(0, s.manifest.names(matches)...)
}

// Follow durably stops expecting the Replicated files, which a master's are about to replace.
func (s *Store) Follow() error { return s.Forget(IsReplicated) }

// Problems returns the losses that have not been dismissed, oldest first, and the failed saves. It never waits for the disk.
func (s *Store) Problems() []health.Problem {
	s.changing.Lock()
	defer s.changing.Unlock()
	var problems []health.Problem
	for _, p := range s.problems {
		kind := health.Kind{Code: p.Code, Severity: health.Degraded, Fix: p.Fix}
		problems = append(problems, health.Problem{Kind: kind, Subject: p.Subject, Cause: p.Cause})
	}
	return slices.AppendSeq(problems, maps.Values(s.failures))
}

// noteSave records the result of a file's last save.
func (s *Store) noteSave(name string, err error) {
	s.changing.Lock()
	defer s.changing.Unlock()
	if err == nil {
		delete(s.failures, name)
	} else {
		s.failures[name] = NotSaved.Problemf(name, "cannot save %s: %v", name, err)
	}
}

func (s *Store) losses() []savedProblem {
	s.changing.Lock()
	defer s.changing.Unlock()
	return s.problems
}

// Report adds a loss in memory, until Save. It replaces an earlier one with the same code and subject.
func (s *Store) Report(p health.Problem) {
	s.change(func(list []savedProblem) []savedProblem {
		list = slices.DeleteFunc(list, func(known savedProblem) bool { return known.Code == p.Code && known.Subject == p.Subject })
		sameKind := 0
		for _, known := range list {
			if known.Code == p.Code {
				sameKind++
			}
		}
		if sameKind >= maxProblems {
			return list
		}
		return append(list, savedProblem{p.Code, p.Subject, p.Cause, p.Fix})
	})
}

func (s *Store) change(edit func(copied []savedProblem) []savedProblem) {
	s.changing.Lock()
	defer s.changing.Unlock()
	s.problems = edit(slices.Clone(s.problems))
}

// DismissProblems durably removes the problems of a subject, or all if it is empty, and returns their number.
func (s *Store) DismissProblems(subject string) (dismissed int, err error) {
	matches := func(other string) bool { return subject == "" || other == subject }
	s.saving.Lock()
	defer s.saving.Unlock()
	for _, p := range s.Problems() {
		if matches(p.Subject) {
			s.noteSave(p.Subject, nil)
			dismissed++
		}
	}
	before := s.losses()
	kept := slices.DeleteFunc(slices.Clone(before), func(p savedProblem) bool { return matches(p.Subject) })
	if len(kept) == len(before) {
		return dismissed, nil
	}
	if err := s.saveLocked(kept); err != nil {
		return 0, err
	}
	s.change(func(list []savedProblem) []savedProblem { // which may have grown meanwhile
		return slices.DeleteFunc(list, func(p savedProblem) bool { return matches(p.Subject) && slices.Contains(before, p) })
	})
	return dismissed, nil
}

// Save makes the reported problems durable, and reports whether they are. It logs a failure; the next call retries.
func (s *Store) Save() bool {
	s.saving.Lock()
	defer s.saving.Unlock()
	if s.file == nil { // it is being loaded
		return false
	}
	err := s.saveLocked(s.losses())
	if err != nil {
		s.log.Error("cannot save the list of problems; after a restart only this log may name the newest", "err", err)
	}
	return err == nil
}

// saveLocked saves a list unless the file has it. If that fails, as on a full disk, the manifest says that the file
// has a later generation, which needs no space. The next start then reports that problems are missing.
func (s *Store) saveLocked(list []savedProblem) error {
	if slices.Equal(list, s.saved) {
		return s.manifest.lower(s.file.generation, problemsName)
	}
	if err := s.file.Save(JSON(problemList{list})); err != nil {
		s.manifest.raise(problemsName, s.file.generation+1)
		s.manifest.flush()
		return err
	}
	s.saved = list
	return nil
}

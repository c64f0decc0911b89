package segment

import "errors"

// Overwrite durably replaces bytes at a log offset that have been written before. Unlike WriteAt it may be called
// at any time, also for a sealed segment. It uses a file handle of its own, so a failure does not affect Sync.
func (s *Segment) Overwrite(p []byte, offset int64) error {
	if err := s.Acquire(); err != nil { // keeps the file from being reused
		return err
	}
	defer s.Release()
	s.seq.mu.Lock()
	name := s.name
	s.seq.mu.Unlock()
	f, err := s.seq.fs.Open(name)
	if err != nil {
		return err
	}
	if _, err = f.WriteAt(p, offset-s.base); err == nil {
		s.noteWritten(offset - s.base + int64(len(p)))
		err = f.Sync()
	}
	return errors.Join(err, f.Close())
}

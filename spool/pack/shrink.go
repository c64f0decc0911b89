package pack

import "slices"

// shrinkChunks bounds the chunks that one call of Shrink copies.
const shrinkChunks = 128

// Shrink shortens the file of units if its holes exceed so many bytes. It cuts off the unused chunks at the end, and copies
// the last used ones into unused ones. If moved is true, it can do more after the next checkpoint. Until that is saved,
// the originals stay, so a power cut loses nothing. The writer calls it, but not between Snapshot and Saved.
func (s *Store) Shrink(tolerable int64) (moved bool, err error) {
	sp := &s.space
	if int64(len(sp.hollow))*chunkBytes <= tolerable {
		return false, nil
	}
	for n := len(sp.chunks) - 1; n >= 0 && sp.chunks[n].inUse == 0; n-- {
		sp.chunks = sp.chunks[:n]
	}
	defer sp.dropUnavailable()
	if err := s.units.Truncate(int64(len(sp.chunks)) * chunkBytes); err != nil {
		return false, err
	}
	targets, err := s.copyLastChunks()
	if len(targets) == 0 { // otherwise they free the space that may have been lacking
		return false, err
	}
	if err := s.units.Sync(); err != nil {
		s.suspect.Store(true)
		return false, err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.catalog.doubt = true // a frame cannot say that a block has moved
	for _, q := range s.queues {
		for i, old := range q.blocks {
			target, ok := targets[old.chunk()]
			if !ok {
				continue
			}
			copied := old - place((old.chunk()-target)*(chunkUnits/leastUnits))
			if err := sp.claim(copied, classOf(q.first+i)); err != nil {
				return false, err
			}
			q.blocks[i], s.released = copied, append(s.released, old)
			q.life.Add(1)
		}
	}
	return true, nil
}

// copyLastChunks copies the last used chunks into the first unused ones. It returns the complete copies by their originals.
func (s *Store) copyLastChunks() (targets map[int]int, err error) {
	targets = make(map[int]int)
	chunks, buf := s.space.chunks, make([]byte, chunkBytes)
	for low, high := 0, len(chunks)-1; low < high && len(targets) < shrinkChunks; {
		switch {
		case chunks[low].inUse > 0:
			low++
		case chunks[high].inUse == 0:
			high--
		default:
			if _, err := s.units.ReadAt(buf, int64(high)*chunkBytes); err != nil {
				return targets, err
			}
			if _, err := s.units.WriteAt(buf, int64(low)*chunkBytes); err != nil {
				return targets, err
			}
			targets[high] = low
			low, high = low+1, high-1
		}
	}
	return targets, nil
}

// dropUnavailable takes the chunks that are gone or in use off the lists of unused ones.
func (s *space) dropUnavailable() {
	unavailable := func(n int) bool { return n >= len(s.chunks) || s.chunks[n].inUse > 0 }
	s.solid, s.hollow = slices.DeleteFunc(s.solid, unavailable), slices.DeleteFunc(s.hollow, unavailable)
}

package controller

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"

	"github.com/hashicorp/raft"
	bolt "go.etcd.io/bbolt"
)

// The snapshot has a bucket of its own, because bbolt rewrites the neighbours of a value that changes.
var logBucket, stableBucket, snapshotBucket = []byte("log"), []byte("stable"), []byte("snapshot")

var buckets = [][]byte{logBucket, stableBucket, snapshotBucket}

// A boltStore has Raft's stores in one bbolt file. bbolt has no checksums for data, so each value begins with one.
type boltStore struct {
	// transact runs f in a transaction. After an error, f may still be running.
	transact func(writable bool, f func(*bolt.Tx) error) error
}

func (s *boltStore) createBuckets() error {
	return s.transact(true, func(tx *bolt.Tx) error {
		for _, name := range buckets {
			if _, err := tx.CreateBucket(name); err != nil {
				return err
			}
		}
		return nil
	})
}

func (s *boltStore) erase(i identity) error {
	return s.transact(true, func(tx *bolt.Tx) error {
		for _, name := range buckets {
			if err := tx.DeleteBucket(name); err != nil {
				return err
			}
		}
		inside := &boltStore{func(_ bool, f func(*bolt.Tx) error) error { return f(tx) }}
		if err := inside.createBuckets(); err != nil {
			return err
		}
		return i.save(inside)
	})
}

func (s *boltStore) view(bucket []byte, f func(*bolt.Bucket) error) error {
	return s.transact(false, inBucket(bucket, f))
}

func (s *boltStore) update(bucket []byte, f func(*bolt.Bucket) error) error {
	return s.transact(true, inBucket(bucket, f))
}

func inBucket(name []byte, f func(*bolt.Bucket) error) func(*bolt.Tx) error {
	return func(tx *bolt.Tx) error {
		b := tx.Bucket(name)
		if b == nil {
			return fmt.Errorf("bucket %s is missing", name)
		}
		return f(b)
	}
}

func (s *boltStore) verifyChecksums() error {
	for _, name := range buckets {
		err := s.view(name, func(b *bolt.Bucket) error {
			return b.ForEach(func(key, _ []byte) error {
				_, err := checked(key, b.Get(key)) // a search also tests the keys of the branch pages
				return err
			})
		})
		if err != nil {
			return err
		}
	}
	return nil
}

func checksum(key, value []byte) uint32 {
	return crc32.Update(crc32.ChecksumIEEE(key), crc32.IEEETable, value)
}

func put(b *bolt.Bucket, key, value []byte) error {
	return b.Put(key, append(binary.BigEndian.AppendUint32(nil, checksum(key, value)), value...))
}

// checked returns a stored value without its checksum.
func checked(key, stored []byte) ([]byte, error) {
	if len(stored) < crc32.Size || binary.BigEndian.Uint32(stored) != checksum(key, stored[crc32.Size:]) {
		return nil, errors.New("a value has a wrong checksum")
	}
	return stored[crc32.Size:], nil
}

// get returns a copy of a value, or the error missing.
func (s *boltStore) get(bucket, key []byte, missing error) ([]byte, error) {
	var value []byte
	err := s.view(bucket, func(b *bolt.Bucket) error {
		stored := b.Get(key)
		if stored == nil {
			return nil
		}
		mapped, err := checked(key, stored)
		value = bytes.Clone(mapped)
		return err
	})
	switch {
	case err != nil:
		return nil, err
	case value == nil:
		return nil, missing
	}
	return value, nil
}

func bucketOf(key []byte) []byte {
	if string(key) == snapshotKey {
		return snapshotBucket
	}
	return stableBucket
}

func (s *boltStore) Get(key []byte) ([]byte, error) { return s.get(bucketOf(key), key, errNotFound) }

func (s *boltStore) Set(key, value []byte) error {
	return s.update(bucketOf(key), func(b *bolt.Bucket) error { return put(b, key, value) })
}

// GetUint64 returns 0 for a missing key.
func (s *boltStore) GetUint64(key []byte) (uint64, error) {
	value, err := s.Get(key)
	if errors.Is(err, errNotFound) {
		return 0, nil
	} else if err != nil {
		return 0, err
	}
	return decodeNumber(value)
}

func (s *boltStore) SetUint64(key []byte, n uint64) error { return s.Set(key, encodeNumber(n)) }

func (s *boltStore) FirstIndex() (uint64, error) { return s.index((*bolt.Cursor).First) }

func (s *boltStore) LastIndex() (uint64, error) { return s.index((*bolt.Cursor).Last) }

// index returns the index of the entry that move finds, or 0 if the log is empty.
func (s *boltStore) index(move func(*bolt.Cursor) (key, value []byte)) (uint64, error) {
	var index uint64
	err := s.view(logBucket, func(b *bolt.Bucket) (err error) {
		if key, _ := move(b.Cursor()); key != nil {
			index, err = decodeNumber(key)
		}
		return err
	})
	if err != nil {
		return 0, err
	}
	return index, nil
}

func (s *boltStore) GetLog(index uint64, entry *raft.Log) error {
	value, err := s.get(logBucket, encodeNumber(index), raft.ErrLogNotFound)
	if err == nil {
		*entry, err = decodeEntry(index, value)
	}
	return err
}

func (s *boltStore) StoreLog(entry *raft.Log) error { return s.StoreLogs([]*raft.Log{entry}) }

func (s *boltStore) StoreLogs(entries []*raft.Log) error {
	return s.update(logBucket, func(b *bolt.Bucket) error {
		b.FillPercent = 1 // the log grows at its end only
		for _, entry := range entries {
			if err := put(b, encodeNumber(entry.Index), encodeEntry(entry)); err != nil {
				return err
			}
		}
		return nil
	})
}

// DeleteRange deletes the entries from first to last, inclusive.
func (s *boltStore) DeleteRange(first, last uint64) error {
	return s.update(logBucket, func(b *bolt.Bucket) error {
		var keys [][]byte // a cursor skips keys if they are deleted under it
		c, end := b.Cursor(), encodeNumber(last)
		for key, _ := c.Seek(encodeNumber(first)); key != nil && bytes.Compare(key, end) <= 0; key, _ = c.Next() {
			keys = append(keys, key)
		}
		for _, key := range keys {
			if err := b.Delete(key); err != nil {
				return err
			}
		}
		return nil
	})
}

func encodeNumber(n uint64) []byte { return binary.BigEndian.AppendUint64(nil, n) }

func decodeNumber(b []byte) (uint64, error) {
	if len(b) != 8 {
		return 0, fmt.Errorf("a number has %d bytes", len(b))
	}
	return binary.BigEndian.Uint64(b), nil
}

// encodeEntry writes the term, the type and the data. The controller uses no extensions, and the time of an
// entry serves only Raft's own metrics.
func encodeEntry(entry *raft.Log) []byte {
	return append(append(encodeNumber(entry.Term), byte(entry.Type)), entry.Data...)
}

func decodeEntry(index uint64, b []byte) (raft.Log, error) {
	if len(b) < 9 || raft.LogType(b[8]) > raft.LogConfiguration {
		return raft.Log{}, errors.New("invalid log entry")
	}
	return raft.Log{Index: index, Term: binary.BigEndian.Uint64(b), Type: raft.LogType(b[8]), Data: b[9:]}, nil
}

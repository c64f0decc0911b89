package commitlog

import (
	"bytes"

	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/spool/index"
)

// A KeyScanner holds the result of ScanKeys and the memory to compute it.
type KeyScanner struct {
	TagsCode int64   // for the consume queue
	Hashes   []int32 // of the record's keys and tag, for the key index
	text     []byte
}

// scanTags finds only the tags code.
func (k *KeyScanner) scanTags(properties []byte) {
	tags, _ := message.Property(properties, message.PropertyTags)
	k.TagsCode, k.Hashes = message.TagHash(tags), k.Hashes[:0]
}

// ScanKeys finds the tags code and the key hashes in a record's properties.
func ScanKeys[T string | []byte](k *KeyScanner, topic T, properties []byte) {
	k.TagsCode, k.Hashes = 0, k.Hashes[:0]
	addKey := func(key []byte) bool {
		k.text = index.AppendKey(k.text[:0], topic, key)
		k.Hashes = append(k.Hashes, index.Hash(k.text))
		return true
	}
	message.EachProperty(properties, func(name, value []byte) bool {
		switch string(name) {
		case message.PropertyUniqueKey:
			addKey(value)
		case message.PropertyKeys:
			EachKey(value, addKey)
		case message.PropertyTags:
			k.TagsCode = message.TagHash(value)
			if len(value) > 0 {
				k.text = index.AppendTag(k.text[:0], topic, value)
				k.Hashes = append(k.Hashes, index.Hash(k.text))
			}
		}
		return true
	})
}

// EachKey calls f with each key of a space-separated KEYS property. It stops, and returns false, when f returns false.
func EachKey(keys []byte, f func(key []byte) bool) bool {
	for len(keys) > 0 {
		var key []byte
		if key, keys, _ = bytes.Cut(keys, []byte{' '}); len(key) > 0 && !f(key) {
			return false
		}
	}
	return true
}

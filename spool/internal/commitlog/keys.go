package commitlog

import (
	"bytes"

	"github.com/sluicemq/sluice/internal/text/javahash"
	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/spool/index"
)

// A KeyScanner finds the tags code and the key hashes in the properties of records. The zero value is ready.
type KeyScanner struct {
	TagsCode int64   // for the consume queue
	Hashes   []int32 // of the record's keys and tag, for the key index

	// All texts in the index begin with their topic, so the hashes of the last topic's prefixes are kept.
	topic                []byte
	keyPrefix, tagPrefix int32
}

// setTags sets only the tags code, for a log without a key index.
func (k *KeyScanner) setTags(tags []byte) { k.TagsCode, k.Hashes = message.TagHash(tags), k.Hashes[:0] }

// ScanKeys sets the results of k for a record. Each hash is index.Hash of the text from index.AppendKey or index.AppendTag.
func ScanKeys[T string | []byte](k *KeyScanner, topic T, properties []byte) {
	beginRecord(k, topic)
	message.EachProperty(properties, func(name, value []byte) bool {
		switch string(name) {
		case message.PropertyUniqueKey:
			k.addKey(value)
		case message.PropertyKeys:
			EachKey(value, k.addKey)
		case message.PropertyTags:
			k.addTags(value)
		}
		return true
	})
}

// Keys are the values of the properties UNIQ_KEY, KEYS and TAGS of a message that has each of them at most once.
type Keys struct{ Unique, Others, Tags []byte }

// set is ScanKeys for properties that have been scanned already. The hashes may be in another order.
func (k *KeyScanner) set(topic string, keys *Keys) {
	beginRecord(k, topic)
	if len(keys.Unique) > 0 {
		k.addKey(keys.Unique)
	}
	if len(keys.Others) > 0 {
		EachKey(keys.Others, k.addKey)
	}
	if len(keys.Tags) > 0 {
		k.addTags(keys.Tags)
	}
}

// beginRecord clears the results of k, and hashes the prefixes if the topic has changed.
func beginRecord[T string | []byte](k *KeyScanner, topic T) {
	k.TagsCode, k.Hashes = 0, k.Hashes[:0]
	if string(k.topic) != string(topic) {
		k.topic = append(k.topic[:0], topic...)
		k.hashPrefixes()
	}
}

func (k *KeyScanner) hashPrefixes() {
	var text [message.MaxTopicLen + 8]byte
	k.keyPrefix = javahash.Append(0, index.AppendKey(text[:0], k.topic, nil))
	k.tagPrefix = javahash.Append(0, index.AppendTag(text[:0], k.topic, nil))
}

func (k *KeyScanner) addKey(key []byte) (more bool) {
	k.addHash(javahash.Append(k.keyPrefix, key))
	return true
}

func (k *KeyScanner) addTags(tags []byte) {
	k.TagsCode = message.TagHash(tags)
	k.addHash(javahash.Append(k.tagPrefix, tags))
}

func (k *KeyScanner) addHash(h int32) { k.Hashes = append(k.Hashes, max(h, -h, 0)) }

// copyHashes copies the hashes into those of a Summary, and returns its keyCount.
func (k *KeyScanner) copyHashes(into *[summaryKeys]int32) (keyCount int8) {
	if len(k.Hashes) > summaryKeys {
		return tooManyKeys
	}
	return int8(copy(into[:], k.Hashes))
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

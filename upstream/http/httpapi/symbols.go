package httpapi

import "google.golang.org/protobuf/encoding/protowire"

// This file merges requests of remote write 2.0. Their series refer to strings by an index into the request's own symbols.

const symbolsField, series2Field = 4, 5

// A layout lists the fields of a message. Any other field may hold a reference, and so prevents a merge.
type layout map[protowire.Number]struct {
	refers bool
	inner  layout // nil unless it is a message with references
}

// seriesLayout is that of io.prometheus.write.v2.TimeSeries.
var seriesLayout = layout{
	1: {refers: true},                                               // labels
	2: {},                                                           // samples
	3: {},                                                           // histograms
	4: {inner: layout{1: {refers: true}, 2: {}, 3: {}}},             // exemplars
	5: {inner: layout{1: {}, 3: {refers: true}, 4: {refers: true}}}, // metadata
	6: {},                                                           // time of creation
}

// A merger builds one request from several.
type merger struct {
	indexes         map[string]uint64
	symbols, series []byte   // encoded fields
	moved           []uint64 // the new index of each symbol of the current request
	failed          bool
}

// mergeSymbols returns nil if a request is malformed or has an unknown field.
func mergeSymbols(requests [][]byte) []byte {
	m := &merger{indexes: map[string]uint64{"": 0}, symbols: appendField(nil, symbolsField, nil)}
	for _, request := range requests {
		m.moved = m.moved[:0]
		m.require(eachField(request, m.addSymbol))
		m.require(len(m.moved) > 0 && m.moved[0] == 0) // a reference that is left out means the empty string
		eachField(request, func(f field) {
			if f.number == series2Field {
				m.series = appendField(m.series, series2Field, m.rewrite(f.bytes, seriesLayout))
			}
		})
	}
	if m.failed {
		return nil
	}
	return append(m.symbols, m.series...)
}

func (m *merger) require(condition bool) { m.failed = m.failed || !condition }

func (m *merger) addSymbol(f field) {
	m.require(f.bytes != nil && (f.number == symbolsField || f.number == series2Field))
	if f.number != symbolsField {
		return
	}
	index, known := m.indexes[string(f.bytes)]
	if !known {
		index = uint64(len(m.indexes))
		m.indexes[string(f.bytes)] = index
		m.symbols = append(m.symbols, f.raw...)
	}
	m.moved = append(m.moved, index)
}

// rewrite returns a message with the new indexes.
func (m *merger) rewrite(message []byte, fields layout) (out []byte) {
	m.require(eachField(message, func(f field) {
		kind, known := fields[f.number]
		m.require(known)
		switch {
		case kind.inner != nil:
			out = appendField(out, f.number, m.rewrite(f.bytes, kind.inner))
		case !kind.refers:
			out = append(out, f.raw...)
		case f.bytes != nil:
			out = appendField(out, f.number, m.rewritePacked(f.bytes))
		default:
			out = m.appendIndex(protowire.AppendTag(out, f.number, protowire.VarintType), f.integer)
		}
	}))
	return out
}

func (m *merger) rewritePacked(indexes []byte) (out []byte) {
	for len(indexes) > 0 {
		index, size := protowire.ConsumeVarint(indexes)
		if size < 0 {
			m.failed = true
			break
		}
		out, indexes = m.appendIndex(out, index), indexes[size:]
	}
	return out
}

func (m *merger) appendIndex(dst []byte, old uint64) []byte {
	if old >= uint64(len(m.moved)) {
		m.failed = true
		return dst
	}
	return protowire.AppendVarint(dst, m.moved[old])
}

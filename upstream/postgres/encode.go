package postgres

import (
	"encoding/binary"
	"encoding/hex"
	"time"
)

// An encoder turns the rows of a request into the parameters of its statement. It keeps no reference to a row.
type encoder interface {
	add(r *row)
	size() int
	commands(sql string) []command
}

// insertRows stores messages in Options.Table, whose name is its operand.
const insertRows = `INSERT INTO %s (time,origin,topic,ordering_key,id,body,raw_body,properties) ` +
	`SELECT unnest($1),unnest($2),unnest($3),unnest($4),unnest($5),unnest($6)::jsonb,unnest($7),unnest($8)::jsonb`

var columnNames = []string{"time", "origin", "topic", "ordering_key", "id", "body", "raw_body", "properties"}

// The object ids of built-in types.
const (
	timeType, textType, byteaType, jsonbType = 1184, 25, 17, 3802
	timeArray, textArray, byteaArray         = 1185, 1009, 1001
	bigintType                               = 20
)

// JSON goes as text, so that the server converts one row at a time and reuses that memory.
var (
	elementTypes = [...]uint32{timeType, textType, textType, textType, textType, textType, byteaType, textType}
	arrayTypes   = [...]uint32{timeArray, textArray, textArray, textArray, textArray, textArray, byteaArray, textArray}
)

const (
	jsonbVersion = 1            // begins the binary format of jsonb, which is otherwise its text
	epochMillis  = 946684800000 // timestamptz counts microseconds from the year 2000
	headerBytes  = 20           // of an array with one dimension
	// partBytes ends the rows of one INSERT. For larger arrays the server gets new memory from the kernel each time.
	partBytes = 128 << 10
)

// columnArrays has the parameters of insertRows: an array for each column, in binary format.
type columnArrays struct {
	whole bool // all rows go into one part
	parts [][][]byte
	bytes int

	// Of the next part.
	arrays        [len(arrayTypes)][]byte
	rows, beganAt int
}

func (c *columnArrays) add(r *row) {
	var micros [8]byte
	binary.BigEndian.PutUint64(micros[:], uint64((r.time-epochMillis)*1000))
	for i, value := range [...][]byte{micros[:], r.origin, r.topic, r.orderingKey, r.id, r.body, r.rawBody, r.properties} {
		length := int32(len(value))
		if value == nil {
			length = -1
		}
		c.arrays[i] = append(binary.BigEndian.AppendUint32(c.arrays[i], uint32(length)), value...)
		c.bytes += 4 + len(value)
	}
	c.rows++
	if c.bytes-c.beganAt >= partBytes && !c.whole {
		c.endPart()
	}
}

func (c *columnArrays) endPart() {
	const dimensions, mayHaveNulls, lowerBound = 1, 1, 1
	part := make([][]byte, len(c.arrays))
	for i, elements := range c.arrays {
		array := make([]byte, 0, headerBytes+len(elements))
		for _, field := range [...]uint32{dimensions, mayHaveNulls, elementTypes[i], uint32(c.rows), lowerBound} {
			array = binary.BigEndian.AppendUint32(array, field)
		}
		part[i], c.arrays[i] = append(array, elements...), elements[:0]
	}
	c.parts, c.rows, c.beganAt = append(c.parts, part), 0, c.bytes
}

func (c *columnArrays) size() int { return c.bytes }

func (c *columnArrays) commands(sql string) (list []command) {
	if c.rows > 0 {
		c.endPart()
	}
	for _, part := range c.parts {
		list = append(list, command{sql: sql, parameters: part, types: arrayTypes[:]})
	}
	return list
}

// A jsonArray is the parameter of Options.Statement. It has an object for each row, without the members that are NULL.
// Messages are only ever parameters, so their content cannot become SQL text.
type jsonArray struct{ text []byte }

func (a *jsonArray) add(r *row) {
	b := append(a.text, ',')
	if len(b) == 1 {
		b = []byte{jsonbVersion, '['}
	}
	b = time.UnixMilli(r.time).UTC().AppendFormat(append(b, `{"time":"`...), "2006-01-02T15:04:05.000Z")
	b = appendString(append(b, `","origin":`...), r.origin)
	b = appendString(append(b, `,"topic":`...), r.topic)
	b = appendString(append(b, `,"id":`...), r.id)
	if r.orderingKey != nil {
		b = appendString(append(b, `,"ordering_key":`...), r.orderingKey)
	}
	if r.properties != nil {
		b = append(append(b, `,"properties":`...), r.properties...)
	}
	if r.body != nil {
		b = append(append(b, `,"body":`...), r.body...)
	}
	if r.rawBody != nil {
		b = append(hex.AppendEncode(append(b, `,"raw_body":"\\x`...), r.rawBody), '"') // the text format of bytea
	}
	a.text = append(b, '}')
}

func (a *jsonArray) size() int { return len(a.text) }

func (a *jsonArray) commands(sql string) []command {
	return []command{{sql: sql, parameters: [][]byte{append(a.text, ']')}, types: []uint32{jsonbType}}}
}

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
	command(sql string) command
}

// The statements for Options.Table, whose name is their operand.
const (
	createRows = `CREATE TABLE IF NOT EXISTS %s (time timestamptz NOT NULL, origin text NOT NULL, topic text NOT NULL, ordering_key text, ` +
		`id text NOT NULL, body jsonb, raw_body bytea, properties jsonb)`
	insertRows = `INSERT INTO %s (time,origin,topic,ordering_key,id,body,raw_body,properties) ` +
		`SELECT unnest($1),unnest($2),unnest($3),unnest($4),unnest($5),unnest($6),unnest($7),unnest($8)`
)

var columnNames = []string{"time", "origin", "topic", "ordering_key", "id", "body", "raw_body", "properties"}

// A dataType has the object ids of a built-in type and of its array.
type dataType struct{ element, array uint32 }

var (
	timeType, textType, jsonbType, byteaType = dataType{1184, 1185}, dataType{25, 1009}, dataType{3802, 3807}, dataType{17, 1001}

	columnTypes = [...]dataType{timeType, textType, textType, textType, textType, jsonbType, byteaType, jsonbType}
)

const (
	jsonbVersion = 1            // begins the binary format of jsonb, which is otherwise its text
	epochMillis  = 946684800000 // timestamptz counts microseconds from the year 2000
	headerBytes  = 20           // of an array with one dimension
)

// columnArrays has an array for each column, in binary format, which the server takes about as fast as COPY.
type columnArrays struct {
	arrays      [len(columnTypes)][]byte
	rows, bytes int
}

func (c *columnArrays) add(r *row) {
	var micros [8]byte
	binary.BigEndian.PutUint64(micros[:], uint64((r.time-epochMillis)*1000))
	for i, value := range [...][]byte{micros[:], r.origin, r.topic, r.orderingKey, r.id, r.body, r.rawBody, r.properties} {
		array := c.arrays[i]
		if array == nil {
			array = make([]byte, headerBytes, 256)
		}
		switch {
		case value == nil:
			array = append(array, 0xff, 0xff, 0xff, 0xff)
		case columnTypes[i] == jsonbType:
			array = append(binary.BigEndian.AppendUint32(array, uint32(1+len(value))), jsonbVersion)
		default:
			array = binary.BigEndian.AppendUint32(array, uint32(len(value)))
		}
		c.arrays[i], c.bytes = append(array, value...), c.bytes+4+len(value)
	}
	c.rows++
}

func (c *columnArrays) size() int { return c.bytes }

func (c *columnArrays) command(sql string) command {
	const dimensions, mayHaveNulls, lowerBound = 1, 1, 1
	store := command{sql: sql, parameters: c.arrays[:]}
	for i, array := range c.arrays {
		for field, value := range [...]uint32{dimensions, mayHaveNulls, columnTypes[i].element, uint32(c.rows), lowerBound} {
			binary.BigEndian.PutUint32(array[4*field:], value)
		}
		store.types = append(store.types, columnTypes[i].array)
	}
	return store
}

// A jsonArray is the parameter of Options.Statement. It has an object for each row, without the members that are NULL.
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
	} else {
		b = append(hex.AppendEncode(append(b, `,"raw_body":"\\x`...), r.rawBody), '"') // the text format of bytea
	}
	a.text = append(b, '}')
}

func (a *jsonArray) size() int { return len(a.text) }

func (a *jsonArray) command(sql string) command {
	return command{sql: sql, parameters: [][]byte{append(a.text, ']')}, types: []uint32{jsonbType.element}}
}

package protocol

import (
	"reflect"
	"strings"
	"sync"
)

// structTypes has the *structType of each reflect.Type that the JSON codec has met.
var structTypes sync.Map

type structType struct {
	fields   []structField
	byName   map[string]int
	defaults bool // the pointer has a method defaults
}

type structField struct {
	name      string
	index     []int
	omitEmpty bool
}

// A defaulter has fields that are not zero when their key is absent.
type defaulter interface{ defaults() }

var (
	defaulterType = reflect.TypeFor[defaulter]()
	ordinalType   = reflect.TypeFor[ordinal]()
)

// structTypeOf describes struct type t: exported fields under their json names; names in
// an alias tag are read as well but never written.
func structTypeOf(t reflect.Type) *structType {
	if st, ok := structTypes.Load(t); ok {
		return st.(*structType)
	}
	st := &structType{byName: make(map[string]int), defaults: reflect.PointerTo(t).Implements(defaulterType)}
	for _, f := range reflect.VisibleFields(t) {
		tag, options, _ := strings.Cut(f.Tag.Get("json"), ",")
		if !f.IsExported() || tag == "-" || f.Anonymous && tag == "" {
			continue
		}
		if tag == "" {
			tag = f.Name
		}
		st.byName[tag] = len(st.fields)
		if alias := f.Tag.Get("alias"); alias != "" {
			st.byName[alias] = len(st.fields)
		}
		st.fields = append(st.fields, structField{tag, f.Index, strings.Contains(options, "omitempty")})
	}
	structTypes.Store(t, st)
	return st
}

package main

import (
	"fmt"
	"go/types"
)

// decompose splits a type into the types that it is composed of, and a text that describes all the rest.
func decompose(typ types.Type) (shape string, parts []types.Type) {
	switch typ := typ.(type) {
	case *types.Basic:
		return types.Typ[typ.Kind()].Name(), nil // byte is uint8
	case *types.TypeParam:
		return fmt.Sprint("type parameter ", typ.Index()), nil
	case *types.Pointer:
		return "pointer", []types.Type{typ.Elem()}
	case *types.Slice:
		return "slice", []types.Type{typ.Elem()}
	case *types.Array:
		return fmt.Sprint("array ", typ.Len()), []types.Type{typ.Elem()}
	case *types.Chan:
		return fmt.Sprint("channel ", typ.Dir()), []types.Type{typ.Elem()}
	case *types.Map:
		return "map", []types.Type{typ.Key(), typ.Elem()}
	case *types.Signature:
		return fmt.Sprint("function ", typ.Variadic()), append(constraints(typ.TypeParams()), typ.Params(), typ.Results())
	case *types.Tuple:
		for variable := range typ.Variables() {
			parts = append(parts, variable.Type())
		}
		return "tuple", parts
	case *types.Struct:
		for i := range typ.NumFields() {
			field := typ.Field(i)
			shape, parts = shape+fmt.Sprintf(" %s %t %q", field.Name(), field.Embedded(), typ.Tag(i)), append(parts, field.Type())
		}
		return "struct" + shape, parts
	case *types.Interface:
		for method := range typ.Methods() {
			shape, parts = shape+" "+method.Name(), append(parts, method.Type())
		}
		return "interface" + shape, parts
	}
	return typ.String(), nil
}

func constraints(parameters *types.TypeParamList) (list []types.Type) {
	for parameter := range parameters.TypeParams() {
		list = append(list, parameter.Constraint())
	}
	return list
}

// A member is an exported field or method, which may be promoted from an embedded type.
type member struct {
	kind memberKind
	typ  types.Type
}

type memberKind string

const (
	ownField      memberKind = "a field"
	promotedField memberKind = "a promoted field" // a struct literal cannot name it
	valueMethod   memberKind = "a method"
	pointerMethod memberKind = "a method of the pointer"
)

// replaces reports whether a member of kind k allows every use of one of kind old.
func (k memberKind) replaces(old memberKind) bool {
	return k == old || k == ownField && old == promotedField || k == valueMethod && old == pointerMethod
}

// membersOf returns the members that a program can select, by name.
func membersOf(typ *types.Named) map[string]member {
	members := map[string]member{}
	for selection := range types.NewMethodSet(types.NewPointer(typ)).Methods() {
		if selection.Obj().Exported() {
			members[selection.Obj().Name()] = member{pointerMethod, selection.Type()}
		}
	}
	for selection := range types.NewMethodSet(typ).Methods() {
		if selection.Obj().Exported() {
			members[selection.Obj().Name()] = member{valueMethod, selection.Type()}
		}
	}
	for _, name := range fieldNames(typ, map[*types.Struct]bool{}) {
		// The look-up applies the language's rules for hidden and ambiguous names.
		found, path, _ := types.LookupFieldOrMethod(typ, true, nil, name)
		if field, ok := found.(*types.Var); ok {
			kind := ownField
			if len(path) > 1 {
				kind = promotedField
			}
			members[name] = member{kind, field.Type()}
		}
	}
	return members
}

// fieldNames returns the exported fields of a struct, and of those that it embeds at any depth.
func fieldNames(typ types.Type, visited map[*types.Struct]bool) (names []string) {
	if pointer, ok := types.Unalias(typ).(*types.Pointer); ok {
		typ = pointer.Elem()
	}
	fields, ok := typ.Underlying().(*types.Struct)
	if !ok || visited[fields] {
		return nil
	}
	visited[fields] = true
	for field := range fields.Fields() {
		if field.Exported() {
			names = append(names, field.Name())
		}
		if field.Embedded() {
			names = append(names, fieldNames(field.Type(), visited)...)
		}
	}
	return names
}

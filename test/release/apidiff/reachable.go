package main

import (
	"fmt"
	"go/token"
	"go/types"
	"maps"
	"slices"

	"golang.org/x/exp/apidiff"
)

// A comparison walks two versions of a module side by side, from the public declarations to every type that a program
// can reach. It pairs types by the place where they occur, so packages that share a name are not confused.
type comparison struct {
	packages     map[string]*types.Package // of the new version, by path
	module       string
	documented   []*types.Package                // the old ones, which the library compares
	counterparts map[*types.Named][]*types.Named // the new types that occur in place of an old one
	changes      []string
}

// reachableChanges returns the incompatible changes that the library overlooks: those in the definitions of other
// packages' types, and in type arguments.
func reachableChanges(before, after *apidiff.Module) []string {
	c := comparison{module: before.Path, documented: before.Packages, counterparts: map[*types.Named][]*types.Named{}}
	c.packages = withImports(after.Packages)
	now := publicDeclarations(after)
	for name, old := range publicDeclarations(before) {
		if next, ok := now[name]; ok {
			c.matches(old, next) // the library reports a mismatch
		}
	}
	slices.Sort(c.changes)
	return slices.Compact(c.changes)
}

// withImports returns packages and those that they import directly, by path.
func withImports(packages []*types.Package) map[string]*types.Package {
	all := map[string]*types.Package{}
	for _, pkg := range packages {
		all[pkg.Path()] = pkg
		for _, imported := range pkg.Imports() {
			all[imported.Path()] = imported
		}
	}
	return all
}

func publicDeclarations(module *apidiff.Module) map[string]types.Type {
	declared := map[string]types.Type{}
	for _, pkg := range module.Packages {
		for _, name := range pkg.Scope().Names() {
			if token.IsExported(name) {
				declared[pkg.Path()+"."+name] = pkg.Scope().Lookup(name).Type()
			}
		}
	}
	return declared
}

func (c *comparison) report(format string, args ...any) {
	c.changes = append(c.changes, fmt.Sprintf(format, args...))
}

// matches reports whether next can stand in place of old, and compares the definitions of the types that they name.
func (c *comparison) matches(old, next types.Type) bool {
	old, next = types.Unalias(old), types.Unalias(next)
	oldNamed, oldIsNamed := old.(*types.Named)
	nextNamed, nextIsNamed := next.(*types.Named)
	if oldIsNamed && nextIsNamed {
		return c.namedMatches(oldNamed, nextNamed)
	}
	oldShape, oldParts := decompose(old)
	nextShape, nextParts := decompose(next)
	return oldShape == nextShape && c.allMatch(oldParts, nextParts)
}

func (c *comparison) allMatch(old, next []types.Type) bool {
	same := len(old) == len(next)
	for i := range min(len(old), len(next)) {
		same = c.matches(old[i], next[i]) && same
	}
	return same
}

func (c *comparison) namedMatches(old, next *types.Named) bool {
	if !c.sameIdentity(old.Obj(), next.Obj()) {
		return false
	}
	if isBelow(c.module, old.Obj().Pkg()) {
		c.pair(old.Origin(), next.Origin())
	}
	if !c.allMatch(slices.Collect(old.TypeArgs().Types()), slices.Collect(next.TypeArgs().Types())) {
		c.report("%s: changed to %s", describe(old), describe(next))
	}
	return true
}

// sameIdentity accepts another name for a type of a documented package, which may be unexported or leave an alias behind.
// pair then requires that one type replaces it everywhere.
func (c *comparison) sameIdentity(old, next *types.TypeName) bool {
	if old.Pkg() == nil || next.Pkg() == nil { // predeclared
		return old == next
	}
	if c.leftAlias(old, next) {
		return true
	}
	mayBeRenamed := slices.Contains(c.documented, old.Pkg())
	return old.Pkg().Path() == next.Pkg().Path() && (mayBeRenamed || old.Name() == next.Name())
}

// leftAlias reports whether a type has moved, and its old name is an alias of the new one.
func (c *comparison) leftAlias(old, next *types.TypeName) bool {
	pkg := c.packages[old.Pkg().Path()]
	if pkg == nil {
		return false
	}
	name, ok := pkg.Scope().Lookup(old.Name()).(*types.TypeName)
	return ok && name.IsAlias() && types.Unalias(name.Type()) == next.Type()
}

// pair records that next occurs in place of old, and compares their definitions once.
func (c *comparison) pair(old, next *types.Named) {
	if slices.Contains(c.counterparts[old], next) {
		return
	}
	c.counterparts[old] = append(c.counterparts[old], next)
	if len(c.counterparts[old]) > 1 {
		c.report("%s: replaced by different types in different places", describe(old))
	}
	changes := c.definitionChanges(old, next)
	if slices.Contains(c.documented, old.Obj().Pkg()) {
		return // the library reports them
	}
	for _, change := range changes {
		c.report("%s%s", describe(old), change)
	}
	if !isInternal(c.module, old.Obj().Pkg()) {
		c.compareConstants(old, next.Obj().Pkg())
	}
}

// compareConstants requires the exported constants of a type in the new version of its package.
func (c *comparison) compareConstants(old *types.Named, next *types.Package) {
	pkg := old.Obj().Pkg()
	for _, name := range pkg.Scope().Names() {
		was, ok := pkg.Scope().Lookup(name).(*types.Const)
		if !ok || !was.Exported() || !types.Identical(was.Type(), old) {
			continue
		}
		if now, ok := next.Scope().Lookup(name).(*types.Const); !ok {
			c.report("%s.%s: removed", pkg.Name(), name)
		} else if now.Val().ExactString() != was.Val().ExactString() {
			c.report("%s.%s: changed from %s to %s", pkg.Name(), name, was.Val(), now.Val())
		}
	}
}

// definitionChanges returns the incompatible changes of a type, each as the text that follows its name.
func (c *comparison) definitionChanges(old, next *types.Named) (changes []string) {
	if !c.allMatch(constraints(old.TypeParams()), constraints(next.TypeParams())) {
		changes = append(changes, ": type parameters changed")
	}
	oldMembers, nextMembers := membersOf(old), membersOf(next)
	for _, name := range slices.Sorted(maps.Keys(oldMembers)) {
		was := oldMembers[name]
		switch now, ok := nextMembers[name]; {
		case !ok:
			changes = append(changes, fmt.Sprintf(".%s: removed", name))
		case !c.matches(was.typ, now.typ):
			changes = append(changes, fmt.Sprintf(".%s: changed from %s to %s", name, describe(was.typ), describe(now.typ)))
		case !now.kind.replaces(was.kind):
			changes = append(changes, fmt.Sprintf(".%s: changed from %s to %s", name, was.kind, now.kind))
		}
	}
	return append(changes, c.underlyingChanges(old.Underlying(), next.Underlying())...)
}

// underlyingChanges returns the changes other than those of existing members.
func (c *comparison) underlyingChanges(old, next types.Type) []string {
	switch old := old.(type) {
	case *types.Struct:
		if _, ok := next.(*types.Struct); ok {
			if types.Comparable(old) && !types.Comparable(next) {
				return []string{": no longer comparable"}
			}
			return nil
		}
	case *types.Interface:
		if next, ok := next.(*types.Interface); ok {
			return addedRequirements(old, next)
		}
	}
	if !c.matches(old, next) {
		return []string{fmt.Sprintf(": changed from %s to %s", describe(old), describe(next))}
	}
	return nil
}

// addedRequirements returns the methods that a program's implementation of old would lack. An interface with an
// unexported method has no such implementation.
func addedRequirements(old, next *types.Interface) (changes []string) {
	required := map[string]bool{}
	for method := range old.Methods() {
		if !method.Exported() {
			return nil
		}
		required[method.Name()] = true
	}
	for method := range next.Methods() {
		if !required[method.Name()] {
			changes = append(changes, fmt.Sprintf(".%s: added to an interface that programs can implement", method.Name()))
		}
	}
	return changes
}

func describe(typ types.Type) string { return types.TypeString(typ, (*types.Package).Name) }

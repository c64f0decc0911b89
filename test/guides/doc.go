// Package guides tests what docs/TUTORIAL.md and docs/SECURITY.md say: it runs their commands in bash against the
// built binary, and checks the modes of the files that a node creates.
package guides

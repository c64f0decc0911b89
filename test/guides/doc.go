// Package guides runs the commands of README.md and of each guide in docs/ in bash against the built binary, and checks
// the modes of the files that a node creates. CONTRIBUTING.md describes the blocks and marks that a page may have.
package guides

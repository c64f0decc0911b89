package tail

import (
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/sluicemq/sluice/internal/observe/health"
)

// This file turns configured names into paths without links. Whoever can write to a log directory must not get a file
// forwarded that only the sidecar may read, so a link is followed only if root or the owner of its target owns it.
// openInode follows no link at all, so one that appears after this check has no effect.

const (
	rootID   = 0
	maxLinks = 40 // in a chain, as in Linux

	maxReportedLinks = 10
)

// linkRefused is reported when the file input does not follow a link, because it belongs neither to root nor to the owner of its target.
var linkRefused = health.Kind{Code: "file-link-refused", Severity: health.Degraded,
	Fix: "Remove the link. If it is meant to be read, give it to root with 'chown -h', or name its target in the input's paths."}

// A symlink is a symbolic link.
type symlink struct {
	path   string
	target string // absolute, but not cleaned: ".." may follow a link
	owner  uint32
}

// readSymlink returns false unless path is a link that has stayed the same while it was read.
func readSymlink(path string) (symlink, bool) {
	var before, after unix.Stat_t
	if unix.Lstat(path, &before) != nil || before.Mode&unix.S_IFMT != unix.S_IFLNK {
		return symlink{}, false
	}
	target, err := os.Readlink(path)
	if err != nil || unix.Lstat(path, &after) != nil || statusOf(&before) != statusOf(&after) {
		return symlink{}, false
	}
	if !filepath.IsAbs(target) {
		target = filepath.Dir(path) + "/" + target
	}
	return symlink{path, target, before.Uid}, true
}

func (s symlink) mayLeadTo(owner uint32) bool { return s.owner == rootID || s.owner == owner }

func (s symlink) refusal(target string, owner uint32) string {
	return fmt.Sprintf("the link %q of user %d leads to %q of user %d", s.path, s.owner, target, owner)
}

// resolve returns the path that a configured name leads to, even if nothing is there, and lists the directories on the
// way. A name that must not be followed leads to itself.
func (l *listing) resolve(name string) string {
	path, refusal := name, ""
	l.chains[name] = nil
	for range maxLinks {
		dir, base := filepath.Split(path)
		l.list(dir)
		dir = l.realDir(dir)
		path = filepath.Join(dir, base)
		if why, isBarred := l.barred[dir]; isBarred {
			refusal = why
			break
		}
		link, isLink := readSymlink(path)
		if !isLink {
			refusal = l.hardLinks[path]
			break
		}
		l.chains[name], path = append(l.chains[name], link), link.target
	}
	for _, link := range l.chains[name] {
		if e := l.byPath[path]; e != nil && !link.mayLeadTo(e.owner) {
			refusal = link.refusal(path, e.owner)
		}
	}
	if refusal == "" {
		return path
	}
	l.refusedNames[name], l.refusals[refusal] = true, true
	return name
}

// mayRead reports whether the links of a configured name may lead to an entry. They lead to the rotations of their target too.
func (l *listing) mayRead(name string, e *entry) bool {
	return !slices.ContainsFunc(l.chains[name], func(link symlink) bool { return !link.mayLeadTo(e.owner) })
}

// realDir returns the path of a directory without links. At a link that must not be followed, it returns the link's
// own path, which it adds to l.barred.
func (l *listing) realDir(dir string) string { return l.realDirWithin(dir, maxLinks) }

func (l *listing) realDirWithin(dir string, linksLeft int) string {
	dir = strings.TrimRight(dir, "/")
	if dir == "" {
		return "/"
	}
	if resolved, ok := l.real[dir]; ok {
		return resolved
	}
	parent, base := filepath.Split(dir)
	resolved := l.realDirWithin(parent, linksLeft)
	if _, isBarred := l.barred[resolved]; !isBarred {
		resolved = filepath.Join(resolved, base)
		if link, isLink := readSymlink(resolved); isLink && linksLeft > 0 {
			l.real[dir] = resolved // ends a cycle, which list reports
			resolved = l.followDirLink(link, l.realDirWithin(link.target, linksLeft-1))
		}
	}
	l.real[dir], l.real[resolved] = resolved, resolved
	return resolved
}

// followDirLink returns target, which is the real path that a link leads to, or else bars the link and returns its own path.
func (l *listing) followDirLink(link symlink, target string) string {
	if _, isBarred := l.barred[target]; isBarred || link.owner == rootID {
		return target
	}
	var s unix.Stat_t
	switch err := unix.Lstat(target, &s); {
	case err != nil, s.Mode&unix.S_IFMT != unix.S_IFDIR:
		l.barred[link.path] = "" // there is nothing to read
	case link.mayLeadTo(s.Uid):
		return target
	default:
		l.barred[link.path] = link.refusal(target, s.Uid)
	}
	return link.path
}

// checkHardLink returns why a file must not be read, or "". A hard link has no owner of its own, so that of its directory
// stands in. A file that is followed already may get further names, as from a backup.
func (l *listing) checkHardLink(path string, file *unix.Stat_t) string {
	var dir unix.Stat_t
	if file.Nlink <= 1 || l.followed[file.Ino] || unix.Lstat(filepath.Dir(path), &dir) != nil || dir.Uid == rootID || dir.Uid == file.Uid {
		return ""
	}
	return fmt.Sprintf("%q is a hard link in a directory of user %d to a file of user %d", path, dir.Uid, file.Uid)
}

// linkProblems returns a problem for each of the first few links that were not followed.
func (l *listing) linkProblems() (found health.List) {
	refusals := slices.Sorted(maps.Keys(l.refusals))
	if len(refusals) > maxReportedLinks {
		refusals = append(refusals[:maxReportedLinks], fmt.Sprintf("%d more links", len(refusals)-maxReportedLinks))
	}
	for _, refusal := range refusals {
		found.Addf(linkRefused, "tail", "not read by the file input: %s", refusal)
	}
	return found
}

// openWithoutLinks opens an absolute path for reading, one element at a time. It fails at any symbolic link, and a pipe does not block it.
func openWithoutLinks(path string) (*os.File, error) {
	const always = unix.O_NOFOLLOW | unix.O_CLOEXEC
	elements := strings.Split(path, "/")
	fd, err := unix.Open("/", searchOnly|always, 0)
	for i := 1; i < len(elements) && err == nil; i++ {
		flags := searchOnly | unix.O_DIRECTORY
		if i == len(elements)-1 {
			flags = unix.O_RDONLY | unix.O_NONBLOCK
		}
		dir := fd
		fd, err = unix.Openat(dir, elements[i], flags|always, 0)
		_ = unix.Close(dir) // it was only searched
	}
	if err != nil {
		return nil, &fs.PathError{Op: "open", Path: path, Err: err}
	}
	return os.NewFile(uintptr(fd), path), nil
}

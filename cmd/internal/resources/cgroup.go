package resources

import (
	"io/fs"
	"math"
	"path"
	"slices"
	"strconv"
	"strings"
)

// A CgroupLimit is a memory limit of the process's control group.
type CgroupLimit struct {
	Bytes int64
	File  string // the file that sets the limit
}

var noCgroupLimit = CgroupLimit{Bytes: math.MaxInt64}

// ReadCgroupLimit returns the lowest memory limit of the process's cgroup and its ancestors, in version 1
// or 2. root is the root directory. A file that cannot be read sets no limit.
func ReadCgroupLimit(root fs.FS) CgroupLimit {
	lowest := noCgroupLimit
	for _, dir := range memoryCgroups(root) {
		for _, name := range []string{"memory.max", "memory.high", "memory.limit_in_bytes", "memory.stat"} {
			file := path.Join(dir, name)
			for _, line := range readLines(root, file) {
				// In version 1, this line of memory.stat also covers ancestors outside a container.
				n, err := strconv.ParseInt(strings.TrimPrefix(line, "hierarchical_memory_limit "), 10, 64)
				if err == nil && n < lowest.Bytes {
					lowest = CgroupLimit{n, file}
				}
			}
		}
	}
	return lowest
}

// memoryCgroups returns the directories of the process's cgroups that can limit memory, and of their
// visible ancestors. cgroups(7) and proc_pid_mountinfo(5) have the formats.
func memoryCgroups(root fs.FS) (dirs []string) {
	groups := map[string]string{} // by the type of file system
	for _, line := range readLines(root, "/proc/self/cgroup") {
		switch fields := strings.SplitN(line, ":", 3); {
		case len(fields) < 3:
		case fields[1] == "":
			groups["cgroup2"] = fields[2]
		case slices.Contains(strings.Split(fields[1], ","), "memory"):
			groups["cgroup"] = fields[2]
		}
	}
	unescape := strings.NewReplacer(`\040`, " ", `\134`, `\`).Replace
	for _, line := range readLines(root, "/proc/self/mountinfo") {
		before, after, _ := strings.Cut(line, " - ")
		mount, source := strings.Fields(before), strings.Fields(after)
		if len(mount) < 5 || len(source) < 3 {
			continue
		}
		group, ok := groups[source[0]]
		if !ok || source[0] == "cgroup" && !slices.Contains(strings.Split(source[2], ","), "memory") {
			continue
		}
		// A container may have only a part of the tree mounted.
		below, ok := strings.CutPrefix(group+"/", strings.TrimSuffix(unescape(mount[3]), "/")+"/")
		if !ok || strings.HasPrefix(below, "../") {
			continue
		}
		dir := unescape(mount[4])
		dirs = append(dirs, dir)
		for name := range strings.FieldsFuncSeq(below, func(r rune) bool { return r == '/' }) {
			dir = path.Join(dir, name)
			dirs = append(dirs, dir)
		}
	}
	return dirs
}

func readLines(root fs.FS, file string) []string {
	text, _ := fs.ReadFile(root, strings.TrimPrefix(file, "/"))
	return strings.Split(string(text), "\n")
}

package cli

import (
	"cmp"
	"os"
	"path/filepath"
	"slices"
	"strings"
)

// isYAMLName reports whether a file must be valid if it lies directly in a directory that is a PATH.
func isYAMLName(name string) bool {
	return filepath.Ext(name) == ".yaml" || filepath.Ext(name) == ".yml"
}

// listFiles returns the files of a PATH, without their texts. For a directory, these are the files
// below it, the nearest first. It follows links, and skips names that begin with a dot, because
// Kubernetes keeps a second copy of a ConfigMap's files under such names.
func listFiles(path string) (files []domainFile, err error) {
	if path == "-" || !isDirectory(path) {
		return []domainFile{{name: path}}, nil
	}
	visited := ancestors(path)
	for queue := []string{path}; len(queue) > 0; queue = queue[1:] {
		dir := queue[0]
		entries, err := os.ReadDir(dir)
		if err != nil && dir == path {
			return nil, err
		}
		if err != nil {
			files = append(files, domainFile{name: dir, optional: true, unusable: err.Error()})
		}
		// Of two files with one domain the first counts, which should be b.yaml rather than b.bak.
		slices.SortStableFunc(entries, func(a, b os.DirEntry) int { return cmp.Compare(rank(a), rank(b)) })
		for _, entry := range entries {
			switch name := filepath.Join(dir, entry.Name()); {
			case strings.HasPrefix(entry.Name(), "."):
			case !isDirectory(name):
				files = append(files, domainFile{name: name, optional: dir != path || !isYAMLName(name)})
			case !visited[realPath(name)]:
				visited[realPath(name)] = true
				queue = append(queue, name)
			}
		}
	}
	return files, nil
}

func rank(entry os.DirEntry) int {
	if isYAMLName(entry.Name()) {
		return 0
	}
	return 1
}

// ancestors returns the real paths of dir and of all directories above it. A link to one is a loop.
func ancestors(dir string) map[string]bool {
	all := map[string]bool{}
	for dir = realPath(dir); !all[dir]; dir = filepath.Dir(dir) {
		all[dir] = true
	}
	return all
}

// realPath returns an absolute path without links, as far as that is possible.
func realPath(path string) string {
	if absolute, err := filepath.Abs(path); err == nil {
		path = absolute
	}
	if resolved, err := filepath.EvalSymlinks(path); err == nil {
		path = resolved
	}
	return path
}

// isDirectory reports whether path is a directory, or a link to one.
func isDirectory(path string) bool {
	info, err := os.Stat(path)
	return err == nil && info.IsDir()
}

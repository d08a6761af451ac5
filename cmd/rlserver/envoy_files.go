package main

import (
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"

	"github.com/rlserver/rlserver/internal/envoyconfig"
	"github.com/rlserver/rlserver/internal/yamldoc"
	"github.com/rlserver/rlserver/limit"
)

// domainFile is one file of `rlserver envoy apply`.
type domainFile struct {
	name string
	text string // from yamldoc.Normalize, so that files in different encodings can be joined
}

// readDomainFiles reads files and directories in the given order. It fails if there is no file.
func readDomainFiles(paths []string, stdin io.Reader) (files []domainFile, err error) {
	size := 0
	for _, path := range paths {
		names, err := yamlFiles(path)
		if err != nil {
			return nil, err
		}
		for _, name := range names {
			name, file, err := readArgument(name, stdin)
			if err != nil {
				return nil, err
			}
			text, err := yamldoc.Normalize(file.Raw)
			if err != nil {
				return nil, fmt.Errorf("%s: %w", name, err)
			}
			if size += len(text); size+len(files)*len(yamldoc.End) > envoyconfig.MaxBytes {
				return nil, fmt.Errorf("with %s, the files are longer than %d bytes, the server's limit for all domains together", name, envoyconfig.MaxBytes)
			}
			files = append(files, domainFile{name, string(text)})
		}
	}
	if len(files) == 0 {
		return nil, fmt.Errorf("there is no *.yaml or *.yml file in %s", strings.Join(paths, ", "))
	}
	return files, nil
}

// yamlFiles returns the YAML files of a directory, sorted by name, or path itself if it is no
// directory. It skips names that begin with a dot, because Kubernetes keeps a second copy of a
// ConfigMap's files under such names.
func yamlFiles(path string) (names []string, err error) {
	if path == "-" || !isDirectory(path) {
		return []string{path}, nil
	}
	entries, err := os.ReadDir(path)
	for _, entry := range entries {
		name, ext := filepath.Join(path, entry.Name()), filepath.Ext(entry.Name())
		if (ext == ".yaml" || ext == ".yml") && !strings.HasPrefix(entry.Name(), ".") && !isDirectory(name) {
			names = append(names, name)
		}
	}
	return names, err
}

// isDirectory reports whether path is a directory, or a link to one.
func isDirectory(path string) bool {
	info, err := os.Stat(path)
	return err == nil && info.IsDir()
}

// joinDomainFiles validates the files, and returns them as one request body.
func joinDomainFiles(files []domainFile) (body []byte, err error) {
	for i, file := range files {
		// Refuse an empty file, because it may be half written, and its domain would be deleted.
		if yamldoc.IsEmpty([]byte(file.text)) {
			return nil, fmt.Errorf("%s is empty: it needs a domain, or [] for none", file.name)
		}
		if i > 0 {
			body = append(body, yamldoc.End...)
		}
		body = append(body, file.text...)
	}
	// Accept any sliding log size here, because only the server knows its --max-log.
	if _, _, err := envoyconfig.Parse(body, limit.Bounds{MaxLog: limit.MaxUnits}); err != nil {
		return nil, errors.New(locateLines(err.Error(), files))
	}
	return body, nil
}

// lineOrQuote matches a line number in a message. It also matches quoted text, so that the user's
// values are skipped.
var lineOrQuote = regexp.MustCompile(`"(?:\\.|[^"\\])*"|\bline (\d+)(:?)`)

// locateLines rewrites the line numbers in a message about the result of joinDomainFiles, so that
// they name the user's file and its line.
func locateLines(message string, files []domainFile) string {
	return lineOrQuote.ReplaceAllStringFunc(message, func(match string) string {
		parts := lineOrQuote.FindStringSubmatch(match)
		line, err := strconv.Atoi(parts[1])
		if err != nil {
			return match
		}
		i := 0
		for ; i < len(files)-1; i++ {
			lines := strings.Count(files[i].text, "\n") + 1 // including the yamldoc.End after it
			if line <= lines {
				break
			}
			line -= lines
		}
		if parts[2] == "" {
			return fmt.Sprintf("line %d of %s", line, files[i].name)
		}
		return fmt.Sprintf("%s: line %d:", files[i].name, line)
	})
}

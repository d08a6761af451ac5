package upgrade_test

import (
	"archive/tar"
	"bytes"
	"errors"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"testing"

	"github.com/klauspost/compress/zstd"
)

const packedEnding = ".tar.zst"

// pack writes a folder's files into the archive of a fixture, without the names of their owner.
func pack(t *testing.T, folder, path string) {
	t.Helper()
	var plain bytes.Buffer
	archive := tar.NewWriter(&plain)
	must(t, fs.WalkDir(os.DirFS(folder), ".", func(name string, entry fs.DirEntry, err error) error {
		if err != nil || entry.IsDir() {
			return err
		}
		content := readFile(t, folder, name)
		must(t, archive.WriteHeader(&tar.Header{Name: name, Mode: 0o600, Size: int64(len(content))}))
		_, err = io.WriteString(archive, content)
		return err
	}))
	must(t, archive.Close())
	encoder, err := zstd.NewWriter(nil, zstd.WithEncoderLevel(zstd.SpeedBestCompression))
	must(t, err)
	must(t, os.WriteFile(path+packedEnding, encoder.EncodeAll(plain.Bytes(), nil), 0o644))
}

// unpack returns a new folder with the files of a fixture.
func unpack(t *testing.T, path string) string {
	t.Helper()
	packed, err := os.ReadFile(path + packedEnding)
	must(t, err)
	decoder, err := zstd.NewReader(bytes.NewReader(packed), zstd.WithDecoderConcurrency(1))
	must(t, err)
	defer decoder.Close()
	folder, archive := t.TempDir(), tar.NewReader(decoder)
	for {
		header, err := archive.Next()
		if errors.Is(err, io.EOF) {
			return folder
		}
		must(t, err)
		content, err := io.ReadAll(archive)
		must(t, err)
		name := filepath.Join(folder, header.Name)
		must(t, os.MkdirAll(filepath.Dir(name), 0o700))
		must(t, os.WriteFile(name, content, 0o600))
	}
}

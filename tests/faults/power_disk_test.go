package faults_test

import (
	"context"
	"math"
	"math/rand/v2"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/hanwen/go-fuse/v2/fs"
	"github.com/hanwen/go-fuse/v2/fuse"

	"github.com/rlserver/rlserver/internal/testing/pagecache"
	"github.com/rlserver/rlserver/internal/testing/servertest"
)

// volatileDisk is a FUSE file system in memory that drops unsynced data at a power loss.
type volatileDisk struct {
	dir    string // mount point
	server *fuse.Server

	mu    sync.Mutex // guards the fields below and all files
	root  *onDisk
	made  uint64 // number of files and directories created so far
	syncs int    // syncs that still succeed; the one after them hangs, as the power fails
	gone  bool   // the power has failed
	lying bool   // syncs report success and do nothing
}

// syncDuration is the duration of a sync, long enough for the power to fail during it.
const syncDuration = 3 * time.Millisecond

// onDisk is a file or a directory of the simulated disk (volatileDisk).
type onDisk struct {
	number uint64
	file   *pagecache.File // nil for a directory
	names  pagecache.Names[*onDisk]
}

// newVolatileDisk mounts an empty in-memory disk that can simulate a power loss. It stays mounted
// until the test's servers have stopped. It needs root.
func newVolatileDisk(t *testing.T) *volatileDisk {
	t.Helper()
	servertest.NeedRoot(t)
	d := &volatileDisk{dir: t.TempDir(), syncs: math.MaxInt}
	d.root = d.make(false)
	if err := d.mount(); err != nil {
		servertest.Missing(t, "FUSE: %v", err)
	}
	t.Cleanup(func() { d.unmount(t) })
	return d
}

func (d *volatileDisk) mount() (err error) {
	root, long := &diskNode{disk: d, it: d.root}, time.Hour // the kernel may cache for long, because all changes go through it
	d.server, err = fs.Mount(d.dir, root, &fs.Options{
		MountOptions: fuse.MountOptions{FsName: "volatile", DirectMountStrict: true, DisableXAttrs: true},
		EntryTimeout: &long, AttrTimeout: &long,
		RootStableAttr: &fs.StableAttr{Ino: d.root.number},
	})
	return err
}

func (d *volatileDisk) unmount(t *testing.T) {
	t.Helper()
	if err := d.server.Unmount(); err != nil {
		t.Fatal(err)
	}
	d.server.Wait()
}

// failAfterSyncs makes the power fail after the given number of syncs.
func (d *volatileDisk) failAfterSyncs(syncs int) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.syncs = syncs
}

// powerFailed reports whether the power has failed.
func (d *volatileDisk) powerFailed() bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.gone
}

// ignoreSyncs makes syncs report success without effect.
func (d *volatileDisk) ignoreSyncs() {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.lying = true
}

// losePower drops unsynced data and restores the power. No process may be using the
// disk.
func (d *volatileDisk) losePower(t *testing.T, r *rand.Rand) {
	t.Helper()
	d.unmount(t) // also drops the kernel's cache
	d.root = d.root.afterPowerLoss(r)
	d.syncs, d.gone, d.lying = math.MaxInt, false, false
	if err := d.mount(); err != nil {
		t.Fatal(err)
	}
}

func (o *onDisk) afterPowerLoss(r *rand.Rand) *onDisk {
	after := &onDisk{number: o.number}
	if o.file != nil {
		after.file = o.file.AfterPowerLoss(r)
	} else {
		after.names = o.names.AfterPowerLoss(r, func(it *onDisk) *onDisk { return it.afterPowerLoss(r) })
	}
	return after
}

func (d *volatileDisk) make(isFile bool) *onDisk {
	d.made++
	it := &onDisk{number: d.made}
	if isFile {
		it.file = new(pagecache.File)
	}
	return it
}

func (o *onDisk) mode() uint32 {
	if o.file != nil {
		return syscall.S_IFREG
	}
	return syscall.S_IFDIR
}

func (o *onDisk) describe(to *fuse.Attr) {
	to.Ino, to.Mode, to.Nlink = o.number, o.mode()|0o700, 1
	if o.file != nil {
		to.Size = uint64(len(o.file.Bytes()))
	}
}

// diskNode is the FUSE node of a file or directory.
type diskNode struct {
	fs.Inode

	disk *volatileDisk
	it   *onDisk
}

// Statfs always reports free space.
func (n *diskNode) Statfs(_ context.Context, out *fuse.StatfsOut) syscall.Errno {
	*out = fuse.StatfsOut{Bsize: 4096, Frsize: 4096, NameLen: 255, Blocks: 1 << 20, Bfree: 1 << 20, Bavail: 1 << 20}
	return fs.OK
}

func (n *diskNode) Getattr(_ context.Context, _ fs.FileHandle, out *fuse.AttrOut) syscall.Errno {
	n.disk.mu.Lock()
	defer n.disk.mu.Unlock()
	n.it.describe(&out.Attr)
	return fs.OK
}

// Setattr changes the size and ignores other attributes.
func (n *diskNode) Setattr(_ context.Context, _ fs.FileHandle, in *fuse.SetAttrIn, out *fuse.AttrOut) syscall.Errno {
	n.disk.mu.Lock()
	defer n.disk.mu.Unlock()
	if size, ok := in.GetSize(); ok {
		n.it.file.Truncate(int(size))
	}
	n.it.describe(&out.Attr)
	return fs.OK
}

func (n *diskNode) Lookup(ctx context.Context, name string, out *fuse.EntryOut) (*fs.Inode, syscall.Errno) {
	n.disk.mu.Lock()
	defer n.disk.mu.Unlock()
	it, ok := n.it.names.All()[name]
	if !ok {
		return nil, syscall.ENOENT
	}
	return n.found(ctx, it, out), fs.OK
}

func (n *diskNode) found(ctx context.Context, it *onDisk, out *fuse.EntryOut) *fs.Inode {
	it.describe(&out.Attr)
	return n.NewInode(ctx, &diskNode{disk: n.disk, it: it}, fs.StableAttr{Mode: it.mode(), Ino: it.number})
}

func (n *diskNode) Readdir(context.Context) (fs.DirStream, syscall.Errno) {
	n.disk.mu.Lock()
	defer n.disk.mu.Unlock()
	var all []fuse.DirEntry
	for name, it := range n.it.names.All() {
		all = append(all, fuse.DirEntry{Name: name, Ino: it.number, Mode: it.mode()})
	}
	return fs.NewListDirStream(all), fs.OK
}

func (n *diskNode) Mkdir(ctx context.Context, name string, _ uint32, out *fuse.EntryOut) (*fs.Inode, syscall.Errno) {
	return n.put(ctx, name, false, out), fs.OK
}

func (n *diskNode) Create(ctx context.Context, name string, _, _ uint32, out *fuse.EntryOut) (*fs.Inode, fs.FileHandle, uint32, syscall.Errno) {
	return n.put(ctx, name, true, out), nil, 0, fs.OK
}

func (n *diskNode) put(ctx context.Context, name string, isFile bool, out *fuse.EntryOut) *fs.Inode {
	n.disk.mu.Lock()
	defer n.disk.mu.Unlock()
	it := n.disk.make(isFile)
	n.it.names.Put(name, it)
	return n.found(ctx, it, out)
}

// Rename is atomic, and works only within one directory.
func (n *diskNode) Rename(_ context.Context, name string, parent fs.InodeEmbedder, to string, flags uint32) syscall.Errno {
	if parent.EmbeddedInode() != n.EmbeddedInode() || flags != 0 {
		return syscall.EXDEV
	}
	n.disk.mu.Lock()
	defer n.disk.mu.Unlock()
	n.it.names.Rename(name, to)
	return fs.OK
}

func (n *diskNode) Unlink(_ context.Context, name string) syscall.Errno {
	n.disk.mu.Lock()
	defer n.disk.mu.Unlock()
	n.it.names.Remove(name)
	return fs.OK
}

func (n *diskNode) Rmdir(ctx context.Context, name string) syscall.Errno {
	n.disk.mu.Lock()
	it := n.it.names.All()[name]
	full := it != nil && len(it.names.All()) > 0
	n.disk.mu.Unlock()
	if full {
		return syscall.ENOTEMPTY
	}
	return n.Unlink(ctx, name)
}

func (n *diskNode) Open(context.Context, uint32) (fs.FileHandle, uint32, syscall.Errno) {
	return nil, 0, fs.OK
}

func (n *diskNode) Read(_ context.Context, _ fs.FileHandle, to []byte, at int64) (fuse.ReadResult, syscall.Errno) {
	n.disk.mu.Lock()
	defer n.disk.mu.Unlock()
	data := n.it.file.Bytes()
	return fuse.ReadResultData(to[:copy(to, data[min(int(at), len(data)):])]), fs.OK
}

func (n *diskNode) Write(_ context.Context, _ fs.FileHandle, data []byte, at int64) (uint32, syscall.Errno) {
	n.disk.mu.Lock()
	defer n.disk.mu.Unlock()
	n.it.file.WriteAt(data, int(at))
	return uint32(len(data)), fs.OK
}

// Fsync syncs a file or a directory.
func (n *diskNode) Fsync(ctx context.Context, _ fs.FileHandle, _ uint32) syscall.Errno {
	<-time.After(syncDuration)
	if !n.sync() {
		<-ctx.Done() // block until the calling process is killed
		return syscall.EINTR
	}
	return fs.OK
}

// sync makes the file or directory survive a power loss, unless the disk is set to ignore syncs. It
// returns false, and saves nothing, if the power has failed.
func (n *diskNode) sync() bool {
	n.disk.mu.Lock()
	defer n.disk.mu.Unlock()
	switch {
	case n.disk.lying:
		return true
	case n.disk.syncs == 0:
		n.disk.gone = true
		return false
	case n.it.file != nil:
		n.it.file.Sync()
	default:
		n.it.names.Sync()
	}
	n.disk.syncs--
	return true
}

var _ interface {
	fs.NodeStatfser
	fs.NodeGetattrer
	fs.NodeSetattrer
	fs.NodeLookuper
	fs.NodeReaddirer
	fs.NodeMkdirer
	fs.NodeCreater
	fs.NodeRenamer
	fs.NodeUnlinker
	fs.NodeRmdirer
	fs.NodeOpener
	fs.NodeReader
	fs.NodeWriter
	fs.NodeFsyncer
} = (*diskNode)(nil)

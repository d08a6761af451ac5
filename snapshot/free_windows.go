package snapshot

import "golang.org/x/sys/windows"

// Free implements FS. It returns the bytes available to the server's user on the directory's volume.
func (d Dir) Free() (int64, error) {
	name, err := windows.UTF16PtrFromString(string(d) + `\`) // the name of a network share must end with a backslash
	if err != nil {
		return 0, err
	}
	var available uint64
	err = windows.GetDiskFreeSpaceEx(name, &available, nil, nil)
	return int64(available), err
}

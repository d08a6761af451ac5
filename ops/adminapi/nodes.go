package adminapi

const (
	// NodesPath is followed by drain, undrain or remove. These routes take a NodeName with POST, and return it.
	NodesPath = "/v1/nodes/"
	// BackupSavedPath takes an empty object with POST, once a complete backup is on disk.
	BackupSavedPath = "/v1/backup/saved"
)

// NodeName names a member of the cluster.
type NodeName struct {
	Name string `json:"name"`
}

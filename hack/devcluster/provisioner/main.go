// Command provisioner creates, grows and deletes the volumes of the development cluster. A volume is
// a directory on one node. The program runs on the control plane and reaches the disks of all nodes
// through the cluster's state directory. With the name of a node, it runs on that node instead, and
// creates and grows its sized volumes.
package main

import (
	"errors"
	"log"
	"net/http"
	"os"
	"path/filepath"
)

const (
	provisionerName = "raftery.dev/devcluster"
	// The directory of the volumes, as a node sees it.
	volumesPath = "/var/lib/volumes"

	wantedProvisioner = "volume.kubernetes.io/storage-provisioner"
	selectedNode      = "volume.kubernetes.io/selected-node"
	provisionedBy     = "pv.kubernetes.io/provisioned-by"
	hostname          = "kubernetes.io/hostname"
)

type metadata struct {
	Name, Namespace, UID, DeletionTimestamp string
	Annotations, Labels                     map[string]string
}

type size struct {
	Storage string `json:"storage"`
}

type claim struct {
	Metadata metadata
	Spec     struct {
		AccessModes                  []string
		StorageClassName, VolumeName string
		Resources                    struct{ Requests size }
	}
	Status struct {
		Phase    string
		Capacity size
	}
}

type volume struct {
	Metadata metadata
	Spec     struct{ PersistentVolumeReclaimPolicy string }
	Status   struct{ Phase string }
}

type provisioner struct {
	api   *api
	state string
	// Empty on the control plane.
	node string
}

func main() {
	if len(os.Args) != 3 && len(os.Args) != 4 {
		log.Fatal("usage: provisioner API_SERVER_URL STATE_DIRECTORY [NODE]")
	}
	server, state := os.Args[1], os.Args[2]
	client, err := newAPI(server, state+"/pki/ca.crt", state+"/users/provisioner.token")
	if err != nil {
		log.Fatal(err)
	}
	p := provisioner{api: client, state: state}
	if len(os.Args) == 4 {
		p.node = os.Args[3]
	} else {
		go watch(client, "persistentvolumes", p.deleteIfReleased)
	}
	watch(client, "persistentvolumeclaims", p.satisfy)
}

func (p provisioner) serves(c claim) bool {
	wanted := c.Metadata.Annotations[wantedProvisioner]
	if p.node == "" {
		return wanted == provisionerName
	}
	return wanted == sizedName && c.Metadata.Annotations[selectedNode] == p.node
}

func (p provisioner) satisfy(c claim) error {
	if !p.serves(c) || c.Metadata.DeletionTimestamp != "" {
		return nil
	}
	if node := c.Metadata.Annotations[selectedNode]; node != "" && c.Spec.VolumeName == "" {
		return p.create(c, node)
	}
	// The API server refuses requests below the capacity, so a different size is a larger one.
	if c.Status.Phase == "Bound" && c.Spec.Resources.Requests != c.Status.Capacity {
		return p.grow(c)
	}
	return nil
}

func (p provisioner) create(c claim, node string) error {
	name := "pvc-" + c.Metadata.UID
	log.Printf("creating %s on %s for %s/%s", name, node, c.Metadata.Namespace, c.Metadata.Name)
	directory := p.directory(node, name)
	// Pods without an fsGroup must be able to write too.
	if err := errors.Join(os.MkdirAll(directory, 0o755), os.Chmod(directory, 0o777)); err != nil {
		return err
	}
	if err := p.setSize(name, c.Spec.Resources.Requests); err != nil {
		return err
	}
	onNode := object{"matchExpressions": []object{{"key": hostname, "operator": "In", "values": []string{node}}}}
	return p.api.write(http.MethodPost, "persistentvolumes", object{
		"metadata": object{
			"name":        name,
			"labels":      object{hostname: node},
			"annotations": object{provisionedBy: provisionerName},
		},
		"spec": object{
			"accessModes":      c.Spec.AccessModes,
			"capacity":         c.Spec.Resources.Requests,
			"storageClassName": c.Spec.StorageClassName,
			"claimRef":         object{"namespace": c.Metadata.Namespace, "name": c.Metadata.Name, "uid": c.Metadata.UID},
			"nodeAffinity":     object{"required": object{"nodeSelectorTerms": []object{onNode}}},
			"local":            object{"path": filepath.Join(volumesPath, name)},

			"persistentVolumeReclaimPolicy": "Delete",
		},
	})
}

func (p provisioner) grow(c claim) error {
	log.Printf("growing %s to %s", c.Spec.VolumeName, c.Spec.Resources.Requests.Storage)
	if err := p.setSize(c.Spec.VolumeName, c.Spec.Resources.Requests); err != nil {
		return err
	}
	capacity := object{"capacity": c.Spec.Resources.Requests}
	if err := p.api.write(http.MethodPatch, "persistentvolumes/"+c.Spec.VolumeName, object{"spec": capacity}); err != nil {
		return err
	}
	path := "namespaces/" + c.Metadata.Namespace + "/persistentvolumeclaims/" + c.Metadata.Name + "/status"
	return p.api.write(http.MethodPatch, path, object{"metadata": object{"uid": c.Metadata.UID}, "status": capacity})
}

func (p provisioner) deleteIfReleased(v volume) error {
	isOurs := v.Metadata.Annotations[provisionedBy] == provisionerName
	if !isOurs || v.Status.Phase != "Released" || v.Spec.PersistentVolumeReclaimPolicy != "Delete" {
		return nil
	}
	log.Printf("deleting %s", v.Metadata.Name)
	if err := os.RemoveAll(p.directory(v.Metadata.Labels[hostname], v.Metadata.Name)); err != nil {
		return err
	}
	return p.api.write(http.MethodDelete, "persistentvolumes/"+v.Metadata.Name, object{})
}

func (p provisioner) directory(node, name string) string {
	return filepath.Join(p.state, node, volumesPath, name)
}

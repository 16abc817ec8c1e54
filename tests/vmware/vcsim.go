// This program serves govmomi's vCenter simulator with two clusters, until its standard input is closed.
package main

import (
	"crypto/tls"
	"io"
	"log"
	"net/url"
	"os"

	"github.com/vmware/govmomi/simulator"
)

// The arguments are the address, the user name, the password, and a PEM file with the certificate and its key.
func main() {
	certificate, err := tls.LoadX509KeyPair(os.Args[4], os.Args[4])
	if err != nil {
		log.Fatal(err)
	}
	model := simulator.VPX()
	model.Cluster, model.ClusterHost, model.Host, model.Machine = 2, 2, 0, 1
	if err := model.Create(); err != nil {
		log.Fatal(err)
	}
	// The simulator's datastore is a local directory. The driver uses only VMFS and NFS datastores.
	for _, entity := range simulator.Map.All("Datastore") {
		summary := &entity.(*simulator.Datastore).Summary
		summary.Type, summary.Capacity, summary.FreeSpace = "NFS", 1<<40, 1<<40
	}
	model.Service.TLS = &tls.Config{Certificates: []tls.Certificate{certificate}}
	model.Service.Listen = &url.URL{Host: os.Args[1], User: url.UserPassword(os.Args[2], os.Args[3])}
	model.Service.NewServer()
	os.Stdout.WriteString("ready\n")
	io.Copy(io.Discard, os.Stdin)
}

// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package gateway

import (
	"bytes"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/service/s3"
	"github.com/aws/aws-sdk-go-v2/service/s3/types"
	"golang.org/x/sys/unix"
)

// archiver runs the gateway beside `scoutfs archive`. The parts of an upload get no copy, their
// object does, and RestoreObject brings it back.
func (g *gateway) archiver() {
	const key = "joined"
	path := filepath.Join(g.root, bucket, key)
	g.must("archive", "init", "--to", g.TempDir(), g.mnt)
	parts := [][]byte{random(5 << 20), random(12345)}
	g.upload(key, parts, func() {
		g.must("archive", "run", "--now", g.mnt)
		uploads := filepath.Join(g.root, bucket, ".sgwtmp")
		g.must("archive", "release", uploads)
		if list := g.must("archive", "ls", uploads); strings.Count(list, "noarchive ") != len(parts) {
			g.Errorf("the parts:\n%s", list)
		}
	})
	g.must("archive", "run", "--now", g.mnt)

	agent := exec.Command(g.scoutfs, "archive", "run", g.mnt)
	if err := agent.Start(); err != nil {
		g.Fatal(err)
	}
	defer func() {
		_ = agent.Process.Signal(syscall.SIGTERM)
		if err := agent.Wait(); err != nil {
			g.Errorf("the agent: %v", err)
		}
	}()
	for range 2 {
		g.must("archive", "release", path)
		head, err := g.s3.HeadObject(g.Context(), &s3.HeadObjectInput{Bucket: aws.String(bucket), Key: aws.String(key)})
		if err != nil || head.StorageClass != types.StorageClassGlacier || aws.ToString(head.Restore) != "" {
			g.Fatalf("head of a released object: %+v, %v", head, err)
		}
		_, err = g.s3.RestoreObject(g.Context(), &s3.RestoreObjectInput{
			Bucket: aws.String(bucket), Key: aws.String(key), RestoreRequest: &types.RestoreRequest{Days: aws.Int32(1)},
		})
		if err != nil {
			g.Fatalf("restore: %v", err)
		}
		for began := time.Now(); ; time.Sleep(time.Second) {
			if _, err := unix.Getxattr(path, "scoutfs.hide.sam_flags", nil); err == unix.ENODATA {
				break
			}
			if time.Since(began) > 2*time.Minute {
				g.Fatalf("the request is still marked: %s", g.must("archive", "ls", path))
			}
		}
		g.same(key, bytes.Join(parts, nil))
	}
	g.copyReleased(key, bytes.Join(parts, nil))
}

// copyReleased copies a released object without RestoreObject, which works only in parts.
func (g *gateway) copyReleased(key string, want []byte) {
	must := func(_ any, err error) {
		if err != nil {
			g.Fatal("copy a released object: ", err)
		}
	}
	path := filepath.Join(g.root, bucket, key)
	g.must("archive", "release", path)
	if state := g.must("archive", "ls", path); !strings.HasPrefix(state, "released") {
		g.Fatal("the source is not released: ", state)
	}
	in, source, target := aws.String(bucket), aws.String(bucket+"/"+key), aws.String("copy")
	_, err := g.s3.CopyObject(g.Context(), &s3.CopyObjectInput{Bucket: in, Key: target, CopySource: source})
	if code(err) != "InvalidObjectState" {
		g.Errorf("CopyObject of a released object gives %v", err)
	}

	upload, err := g.s3.CreateMultipartUpload(g.Context(), &s3.CreateMultipartUploadInput{Bucket: in, Key: target})
	must(upload, err)
	part, err := g.s3.UploadPartCopy(g.Context(), &s3.UploadPartCopyInput{
		Bucket: in, Key: target, CopySource: source, UploadId: upload.UploadId, PartNumber: aws.Int32(1),
	})
	must(part, err)
	parts := []types.CompletedPart{{ETag: part.CopyPartResult.ETag, PartNumber: aws.Int32(1)}}
	must(g.s3.CompleteMultipartUpload(g.Context(), &s3.CompleteMultipartUploadInput{
		Bucket: in, Key: target, UploadId: upload.UploadId,
		MultipartUpload: &types.CompletedMultipartUpload{Parts: parts},
	}))
	g.same(*target, want)
}

// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package gateway

import (
	"bytes"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/service/s3"
	"github.com/aws/aws-sdk-go-v2/service/s3/types"
	"github.com/aws/smithy-go"
	"golang.org/x/sys/unix"
)

const bucket = "bucket"

func TestGateway(t *testing.T) {
	g := start(t, "--glacier", "--projectid")
	if _, err := g.s3.CreateBucket(t.Context(), &s3.CreateBucketInput{Bucket: aws.String(bucket)}); err != nil {
		t.Fatal(err)
	}
	for _, x := range []struct {
		name string
		run  func(g *gateway)
	}{
		{"objects", (*gateway).objects},
		{"aligned parts", (*gateway).alignedParts},
		{"unaligned parts", (*gateway).unalignedParts},
		{"glacier", (*gateway).glacier},
		{"archiver", (*gateway).archiver},
		{"projects", (*gateway).projects},
	} {
		t.Run(x.name, func(t *testing.T) {
			part := *g
			part.T = t
			x.run(&part)
		})
	}
}

// racingTests matches the failures of two tests of the gateway that demand one order of a race. One
// reads a part while its blocks move into the object, and the gateway then cuts that read on
// purpose. The other aborts an upload, and loses its connection if the part has not begun by then.
var racingTests = regexp.MustCompile(`FAIL \S*(GetPart_race_complete: .*unexpected EOF|` +
	`UploadPart_concurrent_abort: send upload part request)`)

// TestGatewayItself runs the gateway's own tests, more than 500 of which concern all backends.
// Many wait for the end of a retention.
func TestGatewayItself(t *testing.T) {
	if testing.Short() {
		t.Skip("takes 8 minutes")
	}
	g := start(t)
	ctx, cancel := context.WithTimeout(t.Context(), 40*time.Minute)
	defer cancel()
	c := exec.CommandContext(ctx, g.program, "test", "--access", rootUser, "--secret", rootSecret,
		"--endpoint", g.url, "scoutfs")
	c.Env, c.Dir = plainEnv(t.TempDir()), filepath.Dir(g.program) // it runs ./versitygw, too
	out, err := c.CombinedOutput()
	sum := regexp.MustCompile(`RAN: \d+ PASS: \d+ FAIL: (\d+)`).FindSubmatch(out)
	lostRaces := len(racingTests.FindAll(out, -1))
	if sum == nil || string(sum[1]) != fmt.Sprint(lostRaces) || (err != nil) != (lostRaces > 0) {
		t.Errorf("%v\n%s", err, out)
		return
	}
	t.Logf("%s", sum[0])
}

func random(n int) []byte {
	b := make([]byte, n)
	_, _ = rand.Read(b)
	return b
}

func (g *gateway) put(key string, data []byte) {
	g.Helper()
	_, err := g.s3.PutObject(g.Context(), &s3.PutObjectInput{
		Bucket: aws.String(bucket), Key: &key, Body: bytes.NewReader(data), Metadata: map[string]string{"kind": "test"},
	})
	if err != nil {
		g.Fatalf("put %s: %v", key, err)
	}
}

// get returns an object and the code of the error, if any.
func (g *gateway) get(key string) ([]byte, string) {
	g.Helper()
	out, err := g.s3.GetObject(g.Context(), &s3.GetObjectInput{Bucket: aws.String(bucket), Key: &key})
	if err != nil {
		return nil, code(err)
	}
	defer out.Body.Close()
	data, err := io.ReadAll(out.Body)
	if err != nil {
		g.Errorf("get %s: %v", key, err)
	}
	return data, ""
}

func (g *gateway) same(key string, want []byte) {
	g.Helper()
	if got, code := g.get(key); code != "" || !bytes.Equal(got, want) {
		g.Errorf("%s: %d bytes, want %d; %s", key, len(got), len(want), code)
	}
}

// code is the S3 code of an error.
func code(err error) string {
	var api smithy.APIError
	if errors.As(err, &api) {
		return api.ErrorCode()
	}
	return fmt.Sprint(err)
}

// list returns the keys with a prefix and the storage class of each.
func (g *gateway) list(prefix string) map[string]types.ObjectStorageClass {
	g.Helper()
	out, err := g.s3.ListObjectsV2(g.Context(), &s3.ListObjectsV2Input{Bucket: aws.String(bucket), Prefix: &prefix})
	if err != nil {
		g.Fatalf("list: %v", err)
	}
	found := map[string]types.ObjectStorageClass{}
	for _, o := range out.Contents {
		found[*o.Key] = o.StorageClass
	}
	return found
}

func (g *gateway) objects() {
	data := random(3 << 20)
	g.put("dir/one", []byte("old"))
	g.put("dir/one", data)
	g.put("dir/sub/two", nil)
	g.same("dir/one", data)
	_, err := g.s3.CopyObject(g.Context(), &s3.CopyObjectInput{
		Bucket: aws.String(bucket), Key: aws.String("dir/copy"), CopySource: aws.String(bucket + "/dir/one"),
	})
	if err != nil {
		g.Errorf("copy: %v", err)
	}
	g.same("dir/copy", data)
	standard := types.ObjectStorageClassStandard
	if got, want := g.list("dir/"), (map[string]types.ObjectStorageClass{
		"dir/one": standard, "dir/copy": standard, "dir/sub/two": standard,
	}); !maps.Equal(got, want) {
		g.Errorf("list: %v", got)
	}
	head, err := g.s3.HeadObject(g.Context(), &s3.HeadObjectInput{
		Bucket: aws.String(bucket), Key: aws.String("dir/copy"),
	})
	if err != nil || *head.ContentLength != int64(len(data)) || head.Metadata["kind"] != "test" {
		g.Errorf("head: %+v, %v", head, err)
	}
	if _, err := g.s3.DeleteObject(g.Context(), &s3.DeleteObjectInput{
		Bucket: aws.String(bucket), Key: aws.String("dir/one"),
	}); err != nil {
		g.Errorf("delete: %v", err)
	}
	if _, code := g.get("dir/one"); code != "NoSuchKey" {
		g.Errorf("get after delete: %q", code)
	}
}

// upload makes an object of parts. before is called when all of them are stored.
func (g *gateway) upload(key string, parts [][]byte, before func()) {
	g.Helper()
	up, err := g.s3.CreateMultipartUpload(g.Context(),
		&s3.CreateMultipartUploadInput{Bucket: aws.String(bucket), Key: &key})
	if err != nil {
		g.Fatalf("create upload: %v", err)
	}
	var done types.CompletedMultipartUpload
	for i, p := range parts {
		nr := aws.Int32(int32(i + 1))
		out, err := g.s3.UploadPart(g.Context(), &s3.UploadPartInput{
			Bucket: aws.String(bucket), Key: &key, UploadId: up.UploadId, PartNumber: nr, Body: bytes.NewReader(p),
		})
		if err != nil {
			g.Fatalf("upload part %d: %v", *nr, err)
		}
		done.Parts = append(done.Parts, types.CompletedPart{PartNumber: nr, ETag: out.ETag})
	}
	before()
	_, err = g.s3.CompleteMultipartUpload(g.Context(), &s3.CompleteMultipartUploadInput{
		Bucket: aws.String(bucket), Key: &key, UploadId: up.UploadId, MultipartUpload: &done,
	})
	if err != nil {
		g.Fatalf("complete upload: %v", err)
	}
	g.same(key, bytes.Join(parts, nil))
}

// partBlocks are the blocks of all parts whose object is not complete.
func (g *gateway) partBlocks() map[int]bool {
	g.Helper()
	all := map[int]bool{}
	err := filepath.WalkDir(g.root, func(path string, d fs.DirEntry, err error) error {
		if err == nil && d.Type().IsRegular() && strings.Contains(path, "/multipart/") {
			maps.Copy(all, g.blocks(path))
		}
		return err
	})
	if err != nil || len(all) == 0 {
		g.Fatalf("no parts are stored: %v", err)
	}
	return all
}

// alignedParts: the object has the blocks of its parts, so no data was copied.
func (g *gateway) alignedParts() {
	var parts map[int]bool
	g.upload("aligned", [][]byte{random(5 << 20), random(6 << 20), random(12345)}, func() { parts = g.partBlocks() })
	if got := g.blocks(filepath.Join(g.root, bucket, "aligned")); len(got) == 0 || !maps.Equal(got, parts) {
		g.Errorf("the object has %d blocks, its parts had %d others", len(got), len(parts))
	}
}

func (g *gateway) unalignedParts() {
	g.upload("unaligned", [][]byte{random(5<<20 + 1), random(5<<20 + 4095), random(10)}, func() {})
}

// glacier acts as the archive software: it releases an object, receives the request to restore
// it, and stages it.
func (g *gateway) glacier() {
	data := random(1<<20 + 5)
	g.put("archived", data)
	path := filepath.Join(g.root, bucket, "archived")
	copied := filepath.Join(g.TempDir(), "copy")
	if err := os.WriteFile(copied, data, 0o600); err != nil {
		g.Fatal(err)
	}
	version := strings.TrimSpace(g.must("stat", "-s", "data_version", path))
	g.must("release", "-V", version, path)
	state := func(class types.StorageClass, restore string) {
		g.Helper()
		head, err := g.s3.HeadObject(g.Context(), &s3.HeadObjectInput{
			Bucket: aws.String(bucket), Key: aws.String("archived"),
		})
		if err != nil || head.StorageClass != class || !strings.HasPrefix(aws.ToString(head.Restore), restore) ||
			restore == "" && aws.ToString(head.Restore) != "" {
			g.Errorf("head: class %s, restore %q, %v; want %s, %q", head.StorageClass, aws.ToString(head.Restore),
				err, class, restore)
		}
	}
	state(types.StorageClassGlacier, "")
	if got := g.list("archived")["archived"]; got != types.ObjectStorageClassGlacier {
		g.Errorf("list: %s", got)
	}
	if _, code := g.get("archived"); code != "InvalidObjectState" {
		g.Errorf("get of an archived object: %q", code)
	}
	_, err := g.s3.RestoreObject(g.Context(), &s3.RestoreObjectInput{
		Bucket: aws.String(bucket), Key: aws.String("archived"),
		RestoreRequest: &types.RestoreRequest{Days: aws.Int32(1)},
	})
	if err != nil {
		g.Errorf("restore: %v", err)
	}
	flags := make([]byte, 10)
	n, err := unix.Getxattr(path, "scoutfs.hide.sam_flags", flags)
	if err != nil || string(flags[:n]) != "1" {
		g.Errorf("flags for the archive: %q, %v", flags[:max(n, 0)], err)
	}
	state(types.StorageClassGlacier, `ongoing-request="true"`)
	g.must("stage", "-V", version, copied, path)
	state(types.StorageClassStandard, `ongoing-request="false"`)
	g.same("archived", data)
}

// projects: objects that a user of a project stores belong to the project, and count for its
// quota.
func (g *gateway) projects() {
	g.run(time.Minute, g.program, "admin", "--access", rootUser, "--secret", rootSecret, "--endpoint-url", g.url,
		"create-user", "--access", projectUser, "--secret", projectSecret,
		"--role", "userplus", "--project-id", project)
	user := *g
	user.s3 = client(g.url, projectUser, projectSecret)
	mine := aws.String("mine")
	if _, err := user.s3.CreateBucket(g.Context(), &s3.CreateBucketInput{Bucket: mine}); err != nil {
		g.Fatalf("create bucket: %v", err)
	}
	put := func(key string) error {
		_, err := user.s3.PutObject(g.Context(), &s3.PutObjectInput{
			Bucket: mine, Key: &key, Body: bytes.NewReader(random(10000)),
		})
		return err
	}
	if err := put("object"); err != nil {
		g.Fatalf("put: %v", err)
	}
	for _, name := range []string{"", "object"} {
		if got := g.must("get-attr-x", "--project_id", filepath.Join(g.root, "mine", name)); got != project+"\n" {
			g.Errorf("project of %q: %s", name, got)
		}
	}
	path := filepath.Join(g.root, "mine", "object")
	if err := unix.Setxattr(path, "scoutfs.totl.size.5."+project+".0", []byte("10000"), 0); err != nil {
		g.Fatal(err)
	}
	g.must("quota-add", "-p", g.mnt, "-r", "1 5,L,- 0,P,- 0,L,- D 10000 -")
	for began := time.Now(); ; time.Sleep(time.Second) {
		err := put("more")
		if err != nil && code(err) == "QuotaExceeded" {
			break
		}
		if err != nil || time.Since(began) > time.Minute {
			g.Fatalf("put over the limit of the project: %v", err)
		}
	}
	g.put("of another project", []byte("x"))
	g.must("quota-wipe", "-p", g.mnt)
}

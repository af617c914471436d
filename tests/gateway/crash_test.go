// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package gateway

import (
	"bytes"
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/service/s3"
)

const crashes = 20

// TestCrash kills the daemon right after the gateway has acknowledged a request. In half of the
// rounds, more clients are writing meanwhile. Their commits could hide a missing one.
func TestCrash(t *testing.T) {
	g := start(t, "--glacier")
	if _, err := g.s3.CreateBucket(t.Context(), &s3.CreateBucketInput{Bucket: aws.String(bucket)}); err != nil {
		t.Fatal(err)
	}
	objects := 0
	for round := range crashes {
		key := fmt.Sprint("dir", round, "/last")
		var writers sync.WaitGroup
		stored := make([]map[string][]byte, round%2*3)
		for i := range stored {
			stored[i] = map[string][]byte{}
			writers.Go(func() { g.putUntilError(fmt.Sprint("dir", round, "/", i), stored[i]) })
		}
		time.Sleep(time.Duration(len(stored)) * time.Second / 2)
		want := g.change(round/2, key)
		g.killDaemon()
		writers.Wait()
		g.restart()

		if want != nil {
			g.same(key, want)
		} else if _, code := g.get(key); code != "NoSuchKey" {
			t.Errorf("the deleted object %s: %q", key, code)
		}
		objects++
		for _, list := range stored {
			for key, data := range list {
				g.same(key, data)
				objects++
			}
		}
	}
	t.Logf("%d acknowledged changes of objects were checked after %d crashes", objects, crashes)
}

// change makes one of the requests that change an object, and returns its data. That is nil after a
// deletion.
func (g *gateway) change(kind int, key string) []byte {
	data := random(5<<20 + 100)
	var err error
	switch kind % 5 {
	case 0:
		g.put(key, data)
	case 1:
		g.put(key, []byte("old"))
		g.put(key, data)
	case 2:
		g.upload(key, [][]byte{data[:5<<20], data[5<<20:]}, func() {})
	case 3:
		g.put(key+"-source", data)
		_, err = g.s3.CopyObject(g.Context(), &s3.CopyObjectInput{
			Bucket: aws.String(bucket), Key: &key, CopySource: aws.String(bucket + "/" + key + "-source"),
		})
	case 4:
		g.put(key, data)
		data = nil
		_, err = g.s3.DeleteObject(g.Context(), &s3.DeleteObjectInput{Bucket: aws.String(bucket), Key: &key})
	}
	if err != nil {
		g.Fatal(err)
	}
	return data
}

// putUntilError adds each acknowledged object to stored.
func (g *gateway) putUntilError(prefix string, stored map[string][]byte) {
	once := func(o *s3.Options) { o.RetryMaxAttempts = 1 }
	for i := 0; ; i++ {
		key, data := fmt.Sprint(prefix, "-", i), random(i%4*30000)
		in := &s3.PutObjectInput{Bucket: aws.String(bucket), Key: &key, Body: bytes.NewReader(data)}
		if _, err := g.s3.PutObject(g.Context(), in, once); err != nil {
			return
		}
		stored[key] = data
	}
}

// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package simulation_test

import (
	"cmp"
	"fmt"
	"maps"
	"math/rand/v2"
	"os"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"

	. "scoutfs/tests/rig/archiverig"
	"scoutfs/tests/rig/testenv"
)

// expectSound plays a case that must have no problem, and returns how many of its faults were
// reached.
func (c simCase) expectSound(t *testing.T, name string) (fired int) {
	t.Run(name, func(t *testing.T) {
		c.play(t, func(t *testing.T, r *simRun) {
			r.report(t)
			fired = r.fired
		})
	})
	return fired
}

// simPlaces plays a run without faults. For each site it returns the first call, and the middle one
// of the last step that has any.
func simPlaces(t *testing.T, seed uint64) (places []simPlace) {
	census := make(map[simPlace]int)
	simCase{seed: seed, census: census}.expectSound(t, "no faults")
	bySite := make(map[string][]simPlace)
	for p, n := range census {
		p.n = n
		bySite[p.site] = append(bySite[p.site], p)
	}
	for _, site := range slices.Sorted(maps.Keys(bySite)) {
		list := bySite[site]
		slices.SortFunc(list, func(x, y simPlace) int { return cmp.Compare(simStepOf(x.step), simStepOf(y.step)) })
		first, last := list[0], list[len(list)-1]
		first.n, last.n = 1, last.n/2+1
		places = append(places, slices.Compact([]simPlace{first, last})...)
	}
	return places
}

// chosenBlows returns the blows whose names match the regular expression in BLOWS.
func chosenBlows(t *testing.T) []SimBlow {
	pattern, err := regexp.Compile(os.Getenv("BLOWS"))
	if err != nil {
		t.Fatal(err)
	}
	blows := slices.DeleteFunc(slices.Clone(simBlows), func(b SimBlow) bool { return !pattern.MatchString(string(b)) })
	if len(blows) == 0 {
		t.Fatalf("BLOWS matches none of %v", simBlows)
	}
	return blows
}

// TestSimEveryCall plays the run without faults. With -campaign it then plays a run for each blow
// at each place, or RUNS of these.
func TestSimEveryCall(t *testing.T) {
	seed := testenv.Seed(t)
	if !*Campaign {
		c := simCase{seed: seed}
		if testenv.Bulk(len(simSteps)) < len(simSteps) {
			c.steps = "copy backup"
		}
		c.expectSound(t, "no faults")
		return
	}
	places := simPlaces(t, seed)
	var faults []simFault
	for _, p := range places {
		for _, blow := range chosenBlows(t) {
			faults = append(faults, simFault{blow, p})
		}
	}
	all, fired := len(faults), 0
	rand.New(rand.NewPCG(seed, 0)).Shuffle(all, func(i, j int) { faults[i], faults[j] = faults[j], faults[i] })
	if runs := cmp.Or(os.Getenv("RUNS"), "all"); runs != "all" {
		n, err := strconv.Atoi(runs)
		if err != nil || n < 0 {
			t.Fatalf("RUNS=%s is neither a number nor all", runs)
		}
		faults = faults[:min(n, all)]
	}
	for i, f := range faults {
		fired += simCase{seed: seed, faults: []simFault{f}}.expectSound(t, fmt.Sprint(i))
	}
	t.Logf("campaign: archiver, one fault: seed %d, %d places, %d of %d runs, %d faults reached",
		seed, len(places), len(faults), all, fired)
}

func parseSimFaults(t *testing.T, text string) (faults []simFault) {
	for item := range strings.FieldsFuncSeq(text, func(r rune) bool { return r == ';' }) {
		parts := strings.SplitN(item, ",", 4)
		if len(parts) < 4 {
			t.Fatalf("%q is not BLOW,STEP,N,SITE", item)
		}
		n, err := strconv.Atoi(parts[2])
		if err != nil || !slices.Contains(simBlows, SimBlow(parts[0])) || simStepOf(parts[1]) < 0 {
			t.Fatalf("%q has an unknown blow, step or number", item)
		}
		faults = append(faults, simFault{SimBlow(parts[0]), simPlace{parts[1], parts[3], n}})
	}
	return faults
}

// simSample has the faults of the short form. Their sites name no function, so they stay as they
// are when the code changes.
var simSample = []struct {
	steps  string
	faults []string
}{{
	"copy backup release recall undelete", []string{
		"kill-after,copy,1,agent store.Put objects/",
		"kill-after,copy,2,agent store.Put segments/",
		"overtake,release,1,release Release",
		"clock-ahead,release,1,dump OpenView",
		"crash,recall,2,agent Stage ",
		"fail-before,recall,3,agent store.Read objects/",
		"fail-after,undelete,1,undelete Rename",
		// Not earlier: the steps choose their files among those that a backup has acknowledged.
		"fail-before,undelete,2,backup SetHidden",
	},
}, {
	"copy backup rewind expire repack settle take-over", []string{
		"outrun,backup,1,backup ReadOnline",
		"fail-after,rewind,1,rewind Commit",
		"pause,expire,1,backup store.Put objects/",
		"kill-before,expire,2,repack store.Delete",
		"clock-behind,repack,1,repack store.List",
		"crash,repack,1,backup Commit",
		"kill-after,take-over,1,restore Rename new",
		"kill-after,take-over,5,restore Recreate",
	},
}, {
	"copy lose tier", []string{
		"kill-after,lose,2,dump SetHidden scoutfs.hide.archive.damaged.",
		"overtake,tier,1,repack SetHidden scoutfs.hide.archive.damaged.leaving.",
		"crash,tier,2,repack RemoveHidden scoutfs.hide.archive.copy.",
	},
}, {
	"copy busy", []string{
		"kill-before,busy,1,busy SetHidden scoutfs.hide.archive.copy.crc.appended",
	},
}, {
	"copy refill", []string{
		"kill-after,refill,1,init store.Put meta/owners/",
		"kill-before,refill,1,agent SetXattr trusted.archive.dumped.",
		"crash,refill,2,backup store.Put meta/dumps/",
	},
}, {
	"copy clone rollback expire", []string{
		"kill-after,rollback,1,abandon SetXattr trusted.archive.generations",
		"crash,rollback,1,abandon store.Put meta/dumps/",
		"fail-after,rollback,1,abandon store.Put meta/owners/",
	},
}, {
	"import", []string{
		"kill-after,import,1,import Remove policy",
		"crash,import,3,import Recreate",
		"fail-after,import,6,import Recreate",
		"kill-before,import,2,import IsOpenForWriting",
		"fail-before,import,1,agent store.Read",
	},
}}

// TestSimSealed plays a run whose destinations are compressed and encrypted, as are those of half
// of the seeds of a campaign.
func TestSimSealed(t *testing.T) {
	testenv.Slow(t)
	simCase{seed: 4, steps: "copy recall take-over", faults: parseSimFaults(t,
		"kill-after,copy,1,agent store.Put objects/;fail-before,recall,3,agent store.Read objects/"),
	}.expectSound(t, "sample")
}

// TestSimUnfinishedStep plays steps whose snapshots come before the copies that they ask for.
func TestSimUnfinishedStep(t *testing.T) {
	testenv.Slow(t)
	simCase{seed: 4, steps: "copy", faults: parseSimFaults(t,
		strings.Repeat("kill-before,copy,1,agent store.Put;", 20)),
	}.expectSound(t, "empty destination")
	simCase{seed: 3, steps: "copy tier", faults: parseSimFaults(t,
		"kill-before,tier,3,backup GetXattr trusted.archive.policy "), // the last backup
	}.expectSound(t, "wider policy")
}

// TestSimStorm plays runs with several faults: the sample, those of FAULTS, or with -campaign
// random ones.
func TestSimStorm(t *testing.T) {
	testenv.Slow(t)
	const faultsInRun = 12
	if text := os.Getenv("FAULTS"); text != "" {
		c := simCase{seed: testenv.Seed(t), faults: parseSimFaults(t, text), steps: os.Getenv("PLAY")}
		c.expectSound(t, "given")
		return
	}
	if !*Campaign {
		for i, s := range simSample[:max(testenv.Bulk(len(simSample)), 1)] {
			c := simCase{seed: uint64(i + 1), faults: parseSimFaults(t, strings.Join(s.faults, ";")), steps: s.steps}
			t.Logf("%d of %d faults were reached", c.expectSound(t, fmt.Sprint(i)), len(s.faults))
		}
		return
	}
	seeds, fired := testenv.Seeds(t, 200), 0
	places, blows := simPlaces(t, seeds[0]), chosenBlows(t)
	for _, seed := range seeds {
		c, rng := simCase{seed: seed}, rand.New(rand.NewPCG(seed, 0))
		for range faultsInRun {
			c.faults = append(c.faults, simFault{blows[rng.IntN(len(blows))], places[rng.IntN(len(places))]})
		}
		fired += c.expectSound(t, fmt.Sprint(seed))
	}
	t.Logf("campaign: archiver, many faults: %d runs, %d faults reached", len(seeds), fired)
}

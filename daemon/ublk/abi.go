// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package ublk

// Commands of the control device and of a queue, encoded like ioctls.
const (
	controlRead      = 2<<30 | 32<<16 | 'u'<<8
	controlReadWrite = 3<<30 | 32<<16 | 'u'<<8

	cmdInfo          = controlRead | 0x02
	cmdAdd           = controlReadWrite | 0x04
	cmdDelete        = controlReadWrite | 0x05
	cmdStart         = controlReadWrite | 0x06
	cmdStop          = controlReadWrite | 0x07
	cmdSetParams     = controlReadWrite | 0x08
	cmdStartRecovery = controlReadWrite | 0x10
	cmdEndRecovery   = controlReadWrite | 0x11
	cmdFeatures      = controlRead | 0x13
	cmdDeleteAsync   = controlRead | 0x14
	cmdUpdateSize    = controlReadWrite | 0x15

	cmdFetch  = 3<<30 | 16<<16 | 'u'<<8 | 0x20
	cmdCommit = 3<<30 | 16<<16 | 'u'<<8 | 0x21 // commits a result, and fetches the next request
)

// Features, states and attributes of a device.
const (
	featureRecovery   = 1 << 3
	featureReissue    = 1 << 4
	featureUpdateSize = 1 << 10

	// With both, the pages of a request are a buffer of the queue's ring, and can also be copied by
	// a read or write of the character device.
	featuresZeroCopy = 1<<7 | 1<<11

	stateDead = 0

	attrReadOnly      = 1 << 0
	attrVolatileCache = 1 << 2
	attrFUA           = 1 << 3

	paramsBasic     = 1 << 0
	paramsDiscard   = 1 << 1
	paramsAlignment = 1 << 4
)

// Operations and flags of a request.
const (
	opRead    = 0
	opWrite   = 1
	opFlush   = 2
	opDiscard = 3
	opZero    = 5

	flagFUA     = 1 << 13
	flagNoUnmap = 1 << 15
)

const (
	anyDevice      = 1<<32 - 1
	sectorShift    = 9
	descriptorSize = 24
	driverMaxDepth = 4096 // sets the distance between the descriptors of two queues

	// The place of a request's data in the character device.
	copyBase       = 0x80000000
	copyTagShift   = 25
	copyQueueShift = 41
)

// deviceInfo is the argument of cmdAdd and cmdInfo.
type deviceInfo struct {
	Queues, Depth, State, _ uint16
	MaxRequest, ID          uint32
	PID, _                  int32
	Features                uint64
	Token                   uint64 // the driver only keeps it
	_                       [3]uint64
}

// params is the argument of cmdSetParams.
type params struct {
	Len, Types uint32

	Attrs                                               uint32
	LogicalShift, PhysicalShift, OptimalShift, MinShift uint8
	MaxSectors, _                                       uint32
	Sectors, _                                          uint64

	_, DiscardGranularity             uint32
	MaxDiscardSectors, MaxZeroSectors uint32
	MaxDiscardSegments, _             uint16

	_ [48]byte // device numbers, zones

	AlignmentMask, _ uint32
}

// request is what a descriptor says, in bytes.
type request struct {
	op     uint8
	flags  uint32
	off, n int64
}

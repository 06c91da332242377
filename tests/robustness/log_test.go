package robustness

// Follows the raft logs of all members while they run, because a member drops entries after a snapshot.
// docs/design/storage.md has the format.

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"fmt"
	"hash/crc32"
	"maps"
	"os"
	"path/filepath"
	"slices"
)

const (
	sectorSize  = 512
	sectorData  = sectorSize - 4 // bytes of a sector before its tag
	frameHeader = 24
)

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// memberLog has all frames that were ever seen in the log folder of one member.
type memberLog struct {
	folder string
	// files are by the header of their first frame, because they are recycled.
	files map[string]*logFile
	// open has the files of the last poll. The member may complete and delete one before the next.
	open []*os.File
	// lives has the frames by number. A replaced member counts from 1 again, in a map of its own.
	lives []map[uint64]frame
}

type logFile struct {
	// offset is the position of the next frame.
	offset       int64
	dictionaries dictionaries
}

type frame struct {
	body []byte
	file *logFile
	// end is the number of bytes of data in the file up to the end of the body.
	end uint64
}

func newMemberLog(dataDir string) *memberLog {
	return &memberLog{filepath.Join(dataDir, "log"), map[string]*logFile{}, nil, []map[uint64]frame{{}}}
}

// poll reads the frames that were completed since the last call.
func (m *memberLog) poll() {
	for _, file := range m.open {
		m.pollFile(file)
		file.Close()
	}
	m.open = nil
	paths, _ := filepath.Glob(filepath.Join(m.folder, "*.log"))
	if len(paths) == 0 {
		clear(m.files)
	}
	for _, path := range paths {
		if file, err := os.Open(path); err == nil {
			m.pollFile(file)
			m.open = append(m.open, file)
		}
	}
}

func (m *memberLog) pollFile(file *os.File) {
	first := make([]byte, frameHeader)
	if _, err := file.ReadAt(first, 0); err != nil {
		return
	}
	key := string(first)
	if m.files[key] == nil {
		m.files[key] = &logFile{dictionaries: dictionaries{}}
	}
	for polled := m.files[key]; ; {
		number, body, size := readFrame(file, polled.offset)
		// A recycled file has older frames behind the new ones.
		if size == 0 || number < binary.LittleEndian.Uint64(first[16:]) {
			return
		}
		end := uint64(polled.offset)/sectorSize*sectorData + frameHeader + uint64(len(body))
		polled.offset += size
		if known, isKnown := m.lives[len(m.lives)-1][number]; isKnown && !bytes.Equal(known.body, body) {
			m.lives = append(m.lives, map[uint64]frame{})
		}
		m.lives[len(m.lives)-1][number] = frame{body, polled, end}
	}
}

// readFrame returns the size 0 if no complete frame begins at the offset.
func readFrame(file *os.File, offset int64) (number uint64, body []byte, size int64) {
	header := make([]byte, frameHeader)
	if _, err := file.ReadAt(header, offset); err != nil || string(header[:4]) != "klg1" {
		return 0, nil, 0
	}
	if binary.LittleEndian.Uint32(header[4:]) != crc32.Checksum(header[8:], castagnoli) {
		return 0, nil, 0
	}
	length := int(binary.LittleEndian.Uint32(header[12:]))
	raw := make([]byte, (frameHeader+length+sectorData-1)/sectorData*sectorSize)
	if _, err := file.ReadAt(raw, offset); err != nil {
		return 0, nil, 0
	}
	var data []byte
	for sector := range slices.Chunk(raw, sectorSize) {
		data = append(data, sector[:sectorData]...)
	}
	if binary.LittleEndian.Uint32(header[8:]) != crc32.Checksum(data[frameHeader:], castagnoli) {
		return 0, nil, 0
	}
	return binary.LittleEndian.Uint64(header[16:]), data[frameHeader:][:length], int64(len(raw))
}

// logID identifies an entry in the whole cluster.
type logID struct{ term, leader, index uint64 }

func compareIDs(a, b logID) int {
	return cmp.Or(cmp.Compare(a.term, b.term), cmp.Compare(a.leader, b.leader), cmp.Compare(a.index, b.index))
}

// logHistory has the entries of all members, also those that were never committed.
type logHistory struct {
	// batches has the encoded commands of each entry; nil for blank entries and changes of the membership.
	batches map[logID][]byte
	// previous has the entry before each entry. By raft's log matching it is the same on all members.
	previous map[logID]logID
}

// replay adds the entries of one life of a member.
func (h *logHistory) replay(frames map[uint64]frame) {
	live := map[uint64]logID{}
	for _, number := range slices.Sorted(maps.Keys(frames)) {
		if _, follows := frames[number-1]; !follows {
			clear(live)
		}
		frame := frames[number]
		for in := (&input{frame.body}); len(in.rest) > 0; {
			switch kind := in.byte(); kind {
			case 1:
				in.fixed(8)
				length := in.fixed(4)
				offset := frame.end - uint64(len(in.rest))
				id, batch := decodeEntry(frame.file.dictionaries.expand(in.take(length), offset))
				h.batches[id] = batch
				if before, isLive := live[id.index-1]; isLive {
					h.previous[id] = before
				}
				live[id.index] = id
			case 2:
				from := in.fixed(8)
				maps.DeleteFunc(live, func(index uint64, _ logID) bool { return index >= from })
			case 3:
				upto := in.fixed(8)
				// The last purged entry stays, because the next entry may follow it directly.
				maps.DeleteFunc(live, func(index uint64, _ logID) bool { return index < upto })
			case 4:
				in.byte()
				in.take(in.fixed(4))
			default:
				panic(fmt.Sprint("unknown kind of change ", kind))
			}
		}
	}
}

// decodeEntry reads the format of raft/src/codec.rs.
func decodeEntry(record []byte) (logID, []byte) {
	in := &input{record[5:]}
	id := logID{in.fixed(8), in.fixed(8), in.fixed(8)}
	switch in.byte() {
	case 1:
		return id, in.rest
	case 3:
		in.take(24)
		return id, in.rest
	}
	return id, nil
}

// committedBatches returns the batches of the committed log, in order. The cluster must be idle after a successful
// write, so that its greatest entry is committed, and with it all entries before it.
func committedBatches(members []*memberLog) ([][]byte, error) {
	history := logHistory{map[logID][]byte{}, map[logID]logID{}}
	for _, member := range members {
		for _, frames := range member.lives {
			history.replay(frames)
		}
	}
	if len(history.batches) == 0 {
		return nil, fmt.Errorf("no member has a log")
	}
	var batches [][]byte
	for id := slices.MaxFunc(slices.Collect(maps.Keys(history.batches)), compareIDs); ; {
		batches = append(batches, history.batches[id])
		before, isKnown := history.previous[id]
		// The first two entries are the initial membership and the blank entry of the first leader.
		if !isKnown && id.index > 1 {
			return nil, fmt.Errorf("the entry before %+v was dropped before it was read", id)
		}
		if !isKnown {
			slices.Reverse(batches)
			return batches, nil
		}
		id = before
	}
}

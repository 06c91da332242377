package robustness

// Restores the compressed values of log entries, with another implementation of zstd than the one that wrote them.

import (
	"bytes"
	"fmt"
	"hash/crc32"

	"github.com/klauspost/compress/zstd"
)

const (
	compressedMagic = "\x03klz1"
	// The kind of a value that is compressed against a dictionary. Any other value is a dictionary.
	delta = 2
)

// dictionaries has the decoded dictionaries of one file by their offset.
type dictionaries map[uint64][]byte

// block describes a stored value, as in engine/src/compression/block.rs.
type block struct{ offset, storedLength, length, checksum uint64 }

func (in *input) block() block {
	return block{in.fixed(8), in.fixed(4), in.fixed(4), in.fixed(4)}
}

// expand returns the original form of the record that follows offset bytes of data. It needs the records of the file
// in order.
func (d dictionaries) expand(record []byte, offset uint64) []byte {
	stored, isCompressed := bytes.CutPrefix(record, []byte(compressedMagic))
	if !isCompressed {
		return record
	}
	tableEnd := len(stored) - 4
	tableStart := tableEnd - int((&input{stored[tableEnd:]}).fixed(4))
	content, table := &input{stored[:tableStart]}, &input{stored[tableStart:tableEnd]}
	offset += uint64(len(compressedMagic))

	var original []byte
	for len(table.rest) > 0 {
		kind, value := table.byte(), table.block()
		original = append(original, content.take(value.offset-offset)...)
		offset = value.offset + value.storedLength
		if kind == delta {
			original = append(original, value.decode(content.take(value.storedLength), d[table.block().offset])...)
		} else {
			d[value.offset] = value.decode(content.take(value.storedLength), nil)
			original = append(original, d[value.offset]...)
		}
	}
	return append(original, content.rest...)
}

func (b block) decode(stored, dictionary []byte) []byte {
	value := stored
	if b.storedLength != b.length {
		decoder, err := zstd.NewReader(nil, zstd.WithDecoderConcurrency(1), zstd.WithDecoderDictRaw(0, dictionary))
		if err != nil {
			panic(err)
		}
		defer decoder.Close()
		if value, err = decoder.DecodeAll(stored, nil); err != nil {
			panic(err)
		}
	}
	if uint64(crc32.ChecksumIEEE(value)) != b.checksum {
		panic(fmt.Sprintf("the value %+v has a wrong checksum", b))
	}
	return value
}

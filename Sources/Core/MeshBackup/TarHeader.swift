// SPDX-License-Identifier: Apache-2.0

/// A ustar header block, and the pax records for what does not fit in it (POSIX.1-2017, `pax`).
struct TarHeader {
    enum TypeFlag: UInt8 {
        case file = 0x30
        case hardLink = 0x31
        case symbolicLink = 0x32
        case directory = 0x35
        /// The content is pax records for the next header.
        case extended = 0x78
    }

    static let blockSize = 512
    /// The largest size that the octal field holds.
    static let sizeMax = 1 << 33 - 1
    static let nameByteCountMax = 100

    private static let (nameField, modeField, ownerField) = (0..<100, 100..<108, 108..<116)
    private static let (groupField, sizeField, timeField) = (116..<124, 124..<136, 136..<148)
    private static let (checksumField, typeOffset, linkField) = (148..<156, 156, 157..<257)
    private static let (magicField, magic) = (257..<265, Array("ustar\u{0}00".utf8))

    var type: TypeFlag
    var name: [UInt8]
    var link: [UInt8] = []
    var mode: UInt32 = 0o600
    var size = 0
    /// Seconds since 1970.
    var time = 0

    /// The zeros that fill the last block of `size` bytes of content.
    static func padding(after size: Int) -> Int { (blockSize - size % blockSize) % blockSize }

    var encoded: [UInt8] {
        var block = [UInt8](repeating: 0, count: Self.blockSize)
        func put(_ bytes: [UInt8], in field: Range<Int>) {
            for (offset, byte) in zip(field, bytes) { block[offset] = byte }
        }
        func put(number: Int, in field: Range<Int>) {
            let digits = Array(String(min(number, Self.sizeMax), radix: 8).utf8)
            put(Array(repeating: 0x30, count: field.count - 1 - digits.count) + digits, in: field)
        }
        put(name, in: Self.nameField)
        put(number: Int(mode), in: Self.modeField)
        put(number: 0, in: Self.ownerField)
        put(number: 0, in: Self.groupField)
        put(number: size, in: Self.sizeField)
        put(number: time, in: Self.timeField)
        block[Self.typeOffset] = type.rawValue
        put(link, in: Self.linkField)
        put(Self.magic, in: Self.magicField)
        put(number: Self.checksum(of: block), in: Self.checksumField)
        return block
    }

    private static func checksum(of block: [UInt8]) -> Int {
        block.indices.reduce(0) { $0 + (checksumField.contains($1) ? 0x20 : Int(block[$1])) }
    }

    /// Encodes a pax record, which starts with its own length.
    static func record(_ keyword: String, _ value: [UInt8]) -> [UInt8] {
        let rest = Array(" \(keyword)=".utf8) + value + [0x0a]
        var length = rest.count
        while length != rest.count + "\(length)".count { length = rest.count + "\(length)".count }
        return Array("\(length)".utf8) + rest
    }

    /// Replaces fields with those of pax records; false if a record is malformed or unknown.
    mutating func apply(records: [UInt8]) -> Bool {
        var rest = records[...]
        while !rest.isEmpty {
            let digits = rest.prefix { $0 != 0x20 }
            guard let length = Self.number(digits, radix: 10), length <= rest.count else {
                return false
            }
            let parts = rest.prefix(length).dropFirst(digits.count + 1).dropLast()
                .split(separator: UInt8(ascii: "="), maxSplits: 1)
            guard parts.count == 2 else { return false }
            switch (String(decoding: parts[0], as: UTF8.self), Self.number(parts[1], radix: 10)) {
            case ("path", _): name = Array(parts[1])
            case ("linkpath", _): link = Array(parts[1])
            case ("size", let number?): size = number
            default: return false
            }
            rest = rest.dropFirst(length)
        }
        return true
    }

    private static func number(_ digits: ArraySlice<UInt8>, radix: Int) -> Int? {
        UInt(String(decoding: digits.prefix { $0 != 0 }, as: UTF8.self), radix: radix)
            .flatMap { Int(exactly: $0) }
    }
}

extension TarHeader {
    /// Accepts only a block that `encoded` would produce.
    init?(decoding block: [UInt8]) {
        guard let type = TypeFlag(rawValue: block[Self.typeOffset]),
            let mode = Self.number(block[Self.modeField], radix: 8), mode <= 0o777,
            let size = Self.number(block[Self.sizeField], radix: 8),
            let time = Self.number(block[Self.timeField], radix: 8)
        else { return nil }
        self.init(
            type: type, name: Array(block[Self.nameField].prefix { $0 != 0 }),
            link: Array(block[Self.linkField].prefix { $0 != 0 }), mode: UInt32(mode), size: size,
            time: time)
        guard encoded == block else { return nil }
    }

    init(_ entry: ArchiveEntry, time: Int) {
        self.init(
            type: .file, name: Array(entry.path.utf8), mode: entry.mode, size: entry.size,
            time: time)
        switch entry.kind {
        case .file: break
        case .directory: type = .directory
        case .symbolicLink(let target): (type, link) = (.symbolicLink, Array(target.utf8))
        case .hardLink(let target): (type, link) = (.hardLink, Array(target.utf8))
        }
    }

    /// Nil if the header does not describe an entry.
    var entry: ArchiveEntry? {
        guard let path = String(validating: name, as: UTF8.self),
            let target = String(validating: link, as: UTF8.self), type == .file || size == 0
        else { return nil }
        return switch type {
        case .file: ArchiveEntry(path, .file(size: size), mode: mode)
        case .directory: ArchiveEntry(path, .directory, mode: mode)
        case .symbolicLink: ArchiveEntry(path, .symbolicLink(target), mode: mode)
        case .hardLink: ArchiveEntry(path, .hardLink(target), mode: mode)
        case .extended: nil
        }
    }
}

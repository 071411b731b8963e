// SPDX-License-Identifier: Apache-2.0

/// Keeps copies of strings and bytes at fixed addresses, for C structures that point to them.
final class Arena {
    private var blocks: [UnsafeMutableRawBufferPointer] = []

    private init() {}

    /// The copies are valid until `body` returns.
    static func with<Value>(_ body: (Arena) throws -> Value) rethrows -> Value {
        let arena = Arena()
        defer { for block in arena.blocks { block.deallocate() } }
        return try body(arena)
    }

    /// The copy is followed by a NUL.
    func copy(_ bytes: some Collection<UInt8>) -> UnsafeMutablePointer<CChar>? {
        let block = UnsafeMutableRawBufferPointer.allocate(byteCount: bytes.count + 1, alignment: 1)
        blocks.append(block)
        block.copyBytes(from: bytes)
        block[bytes.count] = 0
        return block.bindMemory(to: CChar.self).baseAddress
    }

    /// The elements are never deinitialized, so they must be C structures.
    func array<Element>(_ elements: [Element]) -> UnsafeMutablePointer<Element>? {
        let block = UnsafeMutableBufferPointer<Element>.allocate(capacity: elements.count)
        blocks.append(UnsafeMutableRawBufferPointer(block))
        _ = block.initialize(fromContentsOf: elements)
        return block.baseAddress
    }

    func string(_ text: String?) -> UnsafePointer<CChar>? {
        text.flatMap { UnsafePointer(copy($0.utf8)) }
    }
}

extension String {
    init?(nullable text: UnsafePointer<CChar>?) {
        guard let text else { return nil }
        self.init(cString: text)
    }
}

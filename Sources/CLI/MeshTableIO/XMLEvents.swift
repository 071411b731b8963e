// SPDX-License-Identifier: Apache-2.0

import CExpat
import MeshTable

/// Streams an XML document with Expat, in bounded memory. Names lose their namespace prefix.
final class XMLEvents {
    enum Event {
        case start(String, Attributes)
        case end(String)
        case text([UInt8])
    }

    struct Attributes {
        fileprivate var all: [(name: String, value: String)] = []

        subscript(name: String) -> String? { all.first { $0.name == name }?.value }

        func flag(_ name: String) -> Bool? { self[name].map(["1", "true", "on"].contains) }
    }

    private static let depthMax = 64
    private static let nameCountMax = 4096
    private static let nameSizeMax = 256
    private static let tokenSizeMax = 1 << 20

    private let name: String
    private let source: ByteStream
    private let parser: XML_Parser
    private var queue: [Event] = []
    private var offset = 0
    private var isAtEnd = false
    private var failure: String?
    private var depth = 0
    private var fedCount = 0
    /// Expat keeps every distinct name, so their number needs a limit.
    private var localNames: [String: String] = [:]

    init(_ name: String, in archive: ZipArchive) throws {
        self.name = name
        source = try archive.stream(of: name)
        guard let parser = XML_ParserCreate(nil) else { throw TableError("cannot start Expat") }
        self.parser = parser
        XML_SetUserData(parser, Unmanaged.passUnretained(self).toOpaque())
        XML_SetStartElementHandler(parser) { XMLEvents.owner($0)?.start($1, attributes: $2) }
        XML_SetEndElementHandler(parser) { XMLEvents.owner($0)?.end($1) }
        XML_SetCharacterDataHandler(parser) { owner, text, count in
            let bytes = UnsafeRawBufferPointer(start: text, count: Int(count))
            XMLEvents.owner(owner)?.queue.append(.text(Array(bytes)))
        }
        // Without a document type there are no entities to expand or fetch.
        XML_SetStartDoctypeDeclHandler(parser) { owner, _, _, _, _ in
            XMLEvents.owner(owner)?.stop("it declares a document type")
        }
    }

    deinit { XML_ParserFree(parser) }

    func next() throws -> Event? {
        while offset == queue.count {
            if let failure { throw TableError("cannot read \(name) in the workbook: \(failure)") }
            if isAtEnd { return nil }
            try feed()
        }
        offset += 1
        return queue[offset - 1]
    }

    /// The text inside the element that has just started, without Excel's phonetic hints (`rPh`).
    ///
    /// - Parameter inner: only the text of these descendants counts; nil for the element's own.
    func text(of inner: String? = nil) throws -> [UInt8] {
        var (text, path) = ([UInt8](), [String]())
        while let event = try next() {
            switch event {
            case .start(let name, _): path.append(name)
            case .end: if path.popLast() == nil { return CellText.unescaped(text) }
            case .text(let more): if path.last == inner, !path.contains("rPh") { text += more }
            }
            guard text.count <= Row.byteCountMax else {
                throw TableError("a cell is longer than 1 MiB")
            }
        }
        return text
    }

    private func feed() throws {
        queue.removeAll(keepingCapacity: true)
        offset = 0
        let chunk = try source()
        isAtEnd = chunk.isEmpty
        fedCount += chunk.count
        let status = chunk.withUnsafeBytes { bytes in
            let start = bytes.baseAddress?.assumingMemoryBound(to: CChar.self)
            return XML_Parse(parser, start, Int32(bytes.count), isAtEnd ? 1 : 0)
        }
        if status != XML_STATUS_OK {
            failure = failure ?? String(cString: XML_ErrorString(XML_GetErrorCode(parser)))
        }
        // Expat buffers a tag or comment until it is complete.
        if !queue.isEmpty { fedCount = 0 }
        if fedCount > Self.tokenSizeMax { failure = "a tag is longer than 1 MiB" }
    }

    private static func owner(_ pointer: UnsafeMutableRawPointer?) -> XMLEvents? {
        pointer.map { Unmanaged<XMLEvents>.fromOpaque($0).takeUnretainedValue() }
    }

    private func stop(_ reason: String) {
        failure = failure ?? reason
        XML_StopParser(parser, 0)
    }

    private func localName(_ pointer: UnsafePointer<CChar>?) -> String {
        let full = pointer.map { String(cString: $0) } ?? ""
        if let known = localNames[full] { return known }
        guard localNames.count < Self.nameCountMax, full.utf8.count <= Self.nameSizeMax else {
            stop("it has too many or too long element and attribute names")
            return ""
        }
        let local = String(full.split(separator: ":").last ?? "")
        localNames[full] = local
        return local
    }

    private func start(
        _ name: UnsafePointer<CChar>?, attributes list: UnsafeMutablePointer<UnsafePointer<CChar>?>?
    ) {
        depth += 1
        if depth > Self.depthMax { stop("it is nested too deeply") }
        var (attributes, index) = (Attributes(), 0)
        while failure == nil, let name = list?[index], let value = list?[index + 1] {
            attributes.all.append((localName(name), String(cString: value)))
            index += 2
        }
        queue.append(.start(localName(name), attributes))
    }

    private func end(_ name: UnsafePointer<CChar>?) {
        depth -= 1
        queue.append(.end(localName(name)))
    }
}

// SPDX-License-Identifier: Apache-2.0

internal import FoundationEssentials
internal import MeshAPI
internal import MeshCore
internal import MeshCrypto
internal import MeshIndex
package import MeshQuery
internal import MeshReplication
internal import MeshRules

/// Encodes the result of a query. JSON values are embedded as they are, not as strings.
package enum QueryWriter {
    static func json(_ result: ResultPage, _ query: Query) -> [UInt8] {
        var bytes = Array("{\"records\":".utf8)
        array(result.hits, &bytes) { item, bytes in
            record(item.hit, item.joined, query: query, bytes: &bytes)
        }
        if let next = result.next {
            bytes += ",\"page\":\"\(next)\"".utf8
        }
        if query.wantsTotal, let total = result.total { bytes += ",\"total\":\(total)".utf8 }
        if !query.facets.isEmpty {
            bytes += ",\"facets\":".utf8
            array(result.facets, &bytes) { facet, bytes in
                bytes += "{\"field\":\(Scalar.text(facet.path.title).json),\"counts\":".utf8
                array(facet.counts, &bytes) { item, bytes in
                    bytes += "{\"value\":\(item.value.json),\"count\":\(item.count)}".utf8
                }
                bytes.append(UInt8(ascii: "}"))
            }
        }
        if let scan = result.scan {
            let resume: String = scan.resume.map { ",\"resume\":\"\($0)\"" } ?? ""
            bytes += ",\"scan\":{\"read\":\(scan.read)\(resume)}".utf8
        }
        end(&bytes, warnings: result.warnings)
        return bytes
    }

    /// Closes the object of a query's or a statement's result.
    package static func end(_ bytes: inout [UInt8], warnings: [FieldWarning]) {
        if !warnings.isEmpty {
            bytes += ",\"warnings\":[\(warnings.map(\.json).joined(separator: ","))]".utf8
        }
        bytes += ",\"v\":\(meshAPIVersion)}".utf8
    }

    /// Hashes an encoded result, for `If-None-Match` and for clients that reconnect.
    static func tag(of result: [UInt8]) -> String {
        String(Blake2b.hash(result).description.prefix(32))
    }

    /// Appends one record. The events of a live query use the same encoding.
    static func record(
        _ hit: ResultPage.Hit, _ joined: [ResultPage.Hit], query: Query, bytes: inout [UInt8]
    ) {
        begin(hit, query.hasValues ? query.fields : nil, bytes: &bytes)
        if query.join != nil {
            bytes += ",\"joined\":".utf8
            array(joined, &bytes) { item, bytes in
                begin(item, query.hasValues ? [] : nil, bytes: &bytes)
                bytes.append(UInt8(ascii: "}"))
            }
        }
        bytes.append(UInt8(ascii: "}"))
    }

    /// - Parameter fields: empty for the whole value, and nil for none of it.
    private static func begin(_ hit: ResultPage.Hit, _ fields: [FieldPath]?, bytes: inout [UInt8]) {
        bytes += "{\"key\":".utf8
        JSONText.append(hit.state.key.utf8, to: &bytes)
        if let site = hit.scope.siteName { bytes += ",\"site\":\"\(site)\"".utf8 }
        bytes += ",\"etag\":\"\(hit.state.etag)\"".utf8
        let record = hit.version.record
        bytes += ",\"written_ms\":\(record.stamp.milliseconds),\"content_type\":".utf8
        JSONText.append(Array(record.contentType.utf8), to: &bytes)
        if let writer = record.writer {
            bytes += ",\"writer\":".utf8
            JSONText.append(Array(writer.utf8), to: &bytes)
        }
        if let end = hit.state.lifetime?.last.endMilliseconds {
            bytes += ",\"expires\":\"\(ExpiryDate.text(milliseconds: end))\"".utf8
        }
        // `siblings` counts the key's other versions; `twin` marks log entries that share a key.
        let others = hit.state.versions.count - 1
        if others > 0 { bytes += ",\"siblings\":\(others)".utf8 }
        if others > 0, hit.state.listed.count > 1 { bytes += ",\"twin\":true".utf8 }
        let numbers: [SerialNumber] = hit.state.numbers(of: hit.version)
        if !numbers.isEmpty {
            bytes += ",\"numbers\":".utf8
            // These are receipt numbers. A series has only validated names, which need no escaping.
            array(numbers, &bytes) { item, bytes in
                bytes += "{\"number\":\(item.number),\"series\":\"\(item.series)\"}".utf8
            }
        }
        guard let fields else { return }
        if ValueSchema.isJSON(record.contentType) {
            let value = fields.isEmpty ? nil : Projection.object(of: record.body, with: fields)
            bytes += ",\"value\":".utf8
            bytes += value ?? record.body
        } else if String(validating: record.body, as: UTF8.self) != nil {
            bytes += ",\"text\":".utf8
            JSONText.append(record.body, to: &bytes)
        } else {
            bytes += ",\"base64\":\"\(Data(record.body).base64EncodedString())\"".utf8
        }
    }

    private static func array<T>(
        _ all: [T], _ bytes: inout [UInt8], write: (T, inout [UInt8]) -> Void
    ) {
        bytes.append(UInt8(ascii: "["))
        for (index, item) in all.enumerated() {
            if index > 0 { bytes.append(UInt8(ascii: ",")) }
            write(item, &bytes)
        }
        bytes.append(UInt8(ascii: "]"))
    }
}

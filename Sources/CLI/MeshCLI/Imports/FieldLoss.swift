// SPDX-License-Identifier: Apache-2.0

import FoundationEssentials
import MeshAPI
import MeshClient
import MeshTable

/// Finds the fields that an import would remove from every stored record of a sample.
struct FieldLoss {
    private var rows: [(key: String, json: [UInt8])] = []

    /// Keeps rows 1, 2, 4, 8 and so on. An export is exempt, because it restores whole records.
    mutating func consider(_ record: ImportRecord, number: Int) {
        guard number.nonzeroBitCount == 1, case .json(let json) = record.value else { return }
        rows.append((String(decoding: record.key, as: UTF8.self), json))
    }

    /// Skips the records that these credentials cannot read.
    func risks(in namespace: String, of site: String?, at client: NodeClient) async throws
        -> [String]
    {
        var lost: Set<String>?
        for row in rows where lost?.isEmpty != true {
            let stored: [UInt8]
            do {
                stored = try await client.quiet.value(namespace, row.key, site: site).body
            } catch let problem as Problem {
                if problem.status == 404 { continue }
                break
            }
            let missing: Set<String> = Set(Self.fields(stored).filter { $0.value != .null }.keys)
                .subtracting(Self.fields(row.json).keys)
            lost = lost?.intersection(missing) ?? missing
        }
        guard let lost, !lost.isEmpty else { return [] }
        let names: String = Console.abbreviated(lost.sorted().map { "'\($0)'" })
        return [
            "a row replaces the whole record, so stored records will lose \(names); add what is missing to the file"
        ]
    }

    private static func fields(_ json: [UInt8]) -> [String: JSONTree] {
        (try? JSONDecoder().decode([String: JSONTree].self, from: Data(json))) ?? [:]
    }
}

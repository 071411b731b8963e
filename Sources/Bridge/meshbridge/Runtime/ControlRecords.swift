// SPDX-License-Identifier: Apache-2.0

import FoundationEssentials
import MeshClient

/// The records under `ConnectorKeys.controls`.
struct ControlRecords {
    var requests: [ConnectorRequest] = []
    var gap: ConnectorGap?
    /// The key of a record that is neither.
    var unreadable: String?
}

extension MeshSession {
    func controls(_ keys: ConnectorKeys) async throws -> ControlRecords {
        var controls = ControlRecords()
        for record in try await records(under: keys.controls) {
            if record.key == keys.gap,
                let gap = try? MeshJSON.decode(ConnectorGap.self, from: record.body)
            {
                controls.gap = gap
            } else if let request = try? MeshJSON.decode(ConnectorRequest.self, from: record.body),
                record.key == keys.control(request.action)
            {
                controls.requests.append(request)
            } else {
                controls.unreadable = record.key
            }
        }
        return controls
    }

    /// Leaves out other records, which `meshctl bridge status` reports.
    func statuses(under prefix: String) async throws -> [ConnectorStatus] {
        try await records(under: prefix).compactMap {
            try? MeshJSON.decode(ConnectorStatus.self, from: $0.body)
        }
    }

    func records(under prefix: String) async throws -> [RecordView] {
        try await site.ask { [namespace] client in
            var all: [RecordView] = []
            try await client.forEachPage(of: namespace, prefix: prefix) { all += $0 }
            return all
        }
    }
}

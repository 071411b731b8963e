// SPDX-License-Identifier: Apache-2.0

import FoundationEssentials
import MeshClient

/// A connector's control records in the mesh: operators' requests, and its last data loss report.
struct ControlRecords {
    var requests: [ConnectorRequest] = []
    var gap: ConnectorGap?
    /// The key of a record that could not be decoded as either.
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

    /// Skips records that are not valid statuses, which `meshctl bridge status` reports.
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

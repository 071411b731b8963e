// SPDX-License-Identifier: Apache-2.0

import ArgumentParser
import FoundationEssentials
import MeshClient

extension BridgeCommand {
    /// Writes a request record for `meshbridge`, and polls its status records for the response.
    struct RequestSender: ParsableArguments {
        @Option(
            duration: .seconds,
            help: "Wait up to this long for the bridge to confirm, or exit with 2.")
        var wait: UInt32 = 15
        @OptionGroup var location: Location

        func send(
            _ action: ConnectorRequest.Action, to status: ConnectorStatus, target: String? = nil,
            done: String
        ) async throws {
            let request = ConnectorRequest(id: UUID().uuidString, action: action, target: target)
            let write = BatchWrite(
                op: "put", key: status.keys.control(action), contentType: "application/json",
                base64: try MeshJSON.encode(request).base64EncodedString())
            _ = try await location.client().batch(
                BatchRequest(namespace: location.namespace, site: location.site, writes: [write]))
            let name = action == .reload ? status.bridge : status.name
            let deadline = ContinuousClock.now + .seconds(wait)
            while .now < deadline {
                try await Task.sleep(for: .milliseconds(250))
                let reports = try await location.statuses().filter { $0.bridge == status.bridge }
                guard let response = request.outcome(in: reports, nowMs: SigningClock.now) else {
                    continue
                }
                if let refusal = response.refusal {
                    throw Failure("\(name) did not \(action): \(refusal)")
                }
                return Console.line("\(name) \(done)")
            }
            throw Failure(
                """
                \(name) has not confirmed the request to \(action). The request is stored, and \
                takes effect once the bridge is running and its site has received it; see \
                'meshctl bridge status'
                """, code: 2)
        }
    }
}

extension ConnectorStatus.Blocking {
    var label: String { subject.map { "\($0) (\(id))" } ?? id }
}

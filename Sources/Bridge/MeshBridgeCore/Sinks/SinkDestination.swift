// SPDX-License-Identifier: Apache-2.0

package import MeshAPI

/// Identifies where a sink delivers, so that the bridge notices when it is pointed elsewhere.
///
/// The old destination still holds data, which erasures (permanent removals) no longer reach.
package struct SinkDestination: Codable, Equatable, Sendable {
    private let type: String
    private let servers: [String]
    /// The table, stream or topic. It is nil for a target that only passes events on.
    private let storage: String?
    private let selection: SinkSelection
    /// Changes whenever events may go to another place.
    package let fingerprint: String

    package init(_ sink: SinkSettings) {
        var route: [String] = []
        switch sink.target {
        case .postgres(let target):
            servers = [Self.database(in: target.url)]
            storage = "the table \(target.schema).\(target.table(for: "{namespace}"))"
        case .nats(let target, let subject):
            servers = target.broker.servers
            storage = "the subject \(subject.text) of the stream \(target.stream)"
        case .kafka(let target, let topic):
            servers = target.broker.servers
            storage = "the topic \(topic.text)"
        case .mqtt(let target, let publishing):
            servers = target.broker.servers
            storage = publishing.retains ? "the retained topic \(publishing.topic.text)" : nil
            route = [publishing.topic.text]
        case .rabbitmq(let target, let key):
            servers = target.broker.servers
            storage = nil
            route = [target.exchange, key.text]
        case .webhook(let target):
            // The URL can contain a secret, so only the fingerprint depends on it.
            servers = []
            storage = nil
            route = [target.url]
        }
        type = sink.type
        selection = SinkSelection(namespaces: sink.filter.namespaces, sites: sink.filter.sites)
        fingerprint = Fingerprint.of([sink.type, storage ?? ""] + servers + route)
    }

    /// Leaves out the user, and the parameters that do not select a database.
    private static func database(in url: String) -> String {
        let rest: Substring = url.drop { $0 != "/" }.dropFirst(2)
        let address: Substring = rest.prefix { $0 != "?" }
        let selecting: Set<Substring> = ["host", "hostaddr", "port", "dbname", "service"]
        let parameters: [Substring] = rest[address.endIndex...].dropFirst().split(separator: "&")
            .filter { parameter in selecting.contains(parameter.prefix { $0 != "=" }) }
        let server: Substring = address.split(separator: "@").last ?? ""
        return ([server] + parameters).joined(separator: " ")
    }

    /// Two lists of servers that overlap belong to one cluster.
    package func isSameTarget(as other: SinkDestination) -> Bool {
        fingerprint == other.fingerprint
            || (storage != nil && storage == other.storage
                && servers.contains(where: other.servers.contains))
    }

    /// The connector name under which this destination is listed after the sink has left it.
    package func formerName(of connector: String) -> String {
        "\(connector.prefix(40))-was-\(Fingerprint.of([connector, fingerprint]).prefix(8))"
    }

    /// A status that lists this destination as a stopped sink, so that erasures stay pending for
    /// it. Returns nil if the target stores nothing.
    package func stoppedSinkStatus(of sink: ConnectorStatus) -> ConnectorStatus? {
        guard let storage else { return nil }
        var status = ConnectorStatus(
            bridge: sink.bridge, connector: formerName(of: sink.connector), direction: .sink,
            type: type)
        status.instance = sink.instance
        status.updatedMs = sink.updatedMs
        status.erasures = selection
        status.error = "erasures no longer reach \(storage) at \(servers.joined(separator: ", "))"
        return status
    }
}

extension Broker {
    fileprivate var servers: [String] { addresses.map { $0.authority + $0.path }.sorted() }
}

extension Route {
    fileprivate var text: String { template.render { "{\($0)}" } }
}

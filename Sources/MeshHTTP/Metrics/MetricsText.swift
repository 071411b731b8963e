// SPDX-License-Identifier: Apache-2.0

/// Metrics in Prometheus' text form, version 0.0.4.
struct MetricsText {
    enum Kind: String {
        case gauge, counter, histogram
    }

    private(set) var text = ""
    private var name = ""

    /// Begins a metric; its samples follow.
    mutating func begin(_ name: String, _ kind: Kind, help: String) {
        self.name = "mesh_" + name
        text += "# HELP \(self.name) \(help)\n# TYPE \(self.name) \(kind.rawValue)\n"
    }

    /// One sample of the metric that was begun.
    ///
    /// - Parameter suffix: `_bucket`, `_sum` or `_count`, for a histogram.
    mutating func add(
        _ value: some Numeric, _ labels: KeyValuePairs<String, String> = [:], suffix: String = ""
    ) {
        let all = labels.map { "\($0.key)=\"\(Self.escape($0.value))\"" }.joined(separator: ",")
        text += "\(name)\(suffix)\(all.isEmpty ? "" : "{\(all)}") \(value)\n"
    }

    /// A metric of one sample.
    mutating func add(_ name: String, _ kind: Kind, help: String, value: some Numeric) {
        begin(name, kind, help: help)
        add(value)
    }

    /// A label may name what another server says.
    private static func escape(_ text: String) -> String {
        var escaped = ""
        for character in text {
            switch character {
            case "\\": escaped += "\\\\"
            case "\"": escaped += "\\\""
            case "\n", "\r\n": escaped += "\\n"
            default: escaped.append(character)
            }
        }
        return escaped
    }
}

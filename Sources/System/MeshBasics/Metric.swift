// SPDX-License-Identifier: Apache-2.0

/// A family of samples for Prometheus.
package struct Metric: Sendable {
    package typealias Label = (name: String, value: String)

    package enum Kind: String, Sendable {
        case gauge, counter, histogram
    }

    package struct Sample: Sendable {
        package var labels: [Label]
        /// The value in decimal notation, which keeps 64-bit counters exact.
        fileprivate let value: String
        fileprivate let suffix: String

        /// - Parameter suffix: `_bucket`, `_sum` or `_count` in a histogram.
        package init(_ value: some Numeric, _ labels: Label..., suffix: String = "") {
            self.value = "\(value)"
            self.labels = labels
            self.suffix = suffix
        }
    }

    private let name: String
    private let kind: Kind
    private let help: String
    private let samples: [Sample]

    /// - Parameter samples: Empty if the value is not known.
    package init(_ name: String, _ kind: Kind, help: String, samples: [Sample]) {
        self.name = name
        self.kind = kind
        self.help = help
        self.samples = samples
    }

    /// Writes the family in the text format, version 0.0.4, with a prefix before its name.
    package func text(prefix: String) -> String {
        let name: String = prefix + name
        var text: String = "# HELP \(name) \(help)\n# TYPE \(name) \(kind.rawValue)\n"
        for sample in samples {
            let pairs: [String] = sample.labels.map { "\($0.name)=\"\(Self.escape($0.value))\"" }
            let labels: String = pairs.isEmpty ? "" : "{\(pairs.joined(separator: ","))}"
            text += "\(name)\(sample.suffix)\(labels) \(sample.value)\n"
        }
        return text
    }

    /// Escapes a label value, which may come from another server and contain any character.
    private static func escape(_ text: String) -> String {
        text.unicodeScalars.reduce(into: "") { escaped, scalar in
            if scalar == "\\" || scalar == "\"" || scalar == "\n" { escaped += "\\" }
            escaped.unicodeScalars.append(scalar == "\n" ? "n" : scalar)
        }
    }
}

// SPDX-License-Identifier: Apache-2.0

import FoundationEssentials
import MeshBridgeCore
import MeshClient
import MeshCore
import MeshProcess

enum Log {
    static func info(_ subject: String, _ text: String) { write("INFO \(subject): \(text)") }
    static func warning(_ subject: String, _ text: String) { write("WARNING \(subject): \(text)") }

    /// Prints one line. Control characters, which a broker or publisher may supply, are escaped.
    static func print(_ text: String, to stream: StandardStream) {
        stream.write((text.visible + "\n").utf8)
    }

    private static func write(_ text: String) {
        print("\(Timestamp.rfc3339(WallClock.milliseconds) ?? "-") \(text)", to: .errors)
    }
}

enum WallClock {
    static var milliseconds: UInt64 { UInt64(max(0, Date().timeIntervalSince1970 * 1000)) }
}

func describe(_ error: any Error) -> String {
    let text =
        switch error {
        case let problem as Problem: "the mesh responded \(problem.code): \(problem.detail)"
        case ClientError.unreachable(let why): "cannot reach the mesh: \(why)"
        case ClientError.badURL(let url): "'\(url)' is not a valid URL"
        case ClientError.noTLS(let why), ClientError.unexpected(let why): why
        default: "\(error)"
        }
    return String(text.split(whereSeparator: \.isWhitespace).joined(separator: " ").prefix(600))
}

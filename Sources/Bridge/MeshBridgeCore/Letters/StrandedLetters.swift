// SPDX-License-Identifier: Apache-2.0

package import MeshAPI

extension ConnectorStatus {
    /// A warning about letters that only an inactive bridge of another name could replay.
    package func strandedLetters(among site: [ConnectorStatus], nowMs: UInt64) -> String? {
        let owner = site.first {
            $0.bridge != bridge && $0.secondary != true && $0.deadLetters > 0
                && ($0.connector, $0.direction, $0.type) == (connector, direction, type)
                && ([.standby, .stopped].contains($0.state) || $0.isStale(nowMs: nowMs))
        }
        return owner.map {
            "the inactive \($0.name) has dead letters (\($0.deadLetters)); "
                + "let that bridge take over to replay them"
        }
    }
}

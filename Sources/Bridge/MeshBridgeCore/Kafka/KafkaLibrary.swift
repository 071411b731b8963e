// SPDX-License-Identifier: Apache-2.0

/// Detects settings that the installed build of librdkafka does not support.
package struct KafkaLibrary: Sendable {
    private static let firstWithCorrectNonce: Int32 = 0x0206_0100  // 2.6.1 fixed the SCRAM nonce.
    private static let remedy = "see 'A current librdkafka' in the manual"

    private let version: Int32
    private let hasOIDC: Bool

    /// - Parameters:
    ///   - version: one byte each for the major, minor, patch and pre-release number.
    ///   - features: the property `builtin.features`.
    package init(version: Int32, features: String) {
        self.version = version
        hasOIDC = features.split(separator: ",").contains("oidc")
    }

    private var name: String {
        "librdkafka \(version >> 24).\(version >> 16 & 255).\(version >> 8 & 255)"
    }

    /// Throws if the settings cannot work with any broker.
    package func requireSupport(for settings: KafkaSettings) throws(BridgeError) {
        guard !hasOIDC, settings.option("sasl.oauthbearer.method")?.lowercased() == "oidc" else {
            return
        }
        throw BridgeError("Kafka: this build of \(name) has no OIDC; \(Self.remedy)")
    }

    /// Returns a warning if the library's SCRAM bug can make a broker reject a correct password.
    package func loginWarning(for settings: KafkaSettings) -> String? {
        let mechanism = settings.option("sasl.mechanism") ?? settings.option("sasl.mechanisms")
        guard version < Self.firstWithCorrectNonce, mechanism?.hasPrefix("SCRAM") == true else {
            return nil
        }
        return "\(name) is too old for SCRAM on Kafka 4, which needs 2.6.1; \(Self.remedy)"
    }
}

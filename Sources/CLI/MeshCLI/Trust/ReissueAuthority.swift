// SPDX-License-Identifier: Apache-2.0

import ArgumentParser
import MeshIdentity
import MeshX509

struct ReissueAuthority: ParsableCommand {
    static let configuration: CommandConfiguration = CommandConfiguration(
        commandName: "reissue-authority",
        abstract: "Write another certificate for the TLS authority, with other limits.",
        discussion: """
            The new certificate lets servers certify their own addresses, which an authority from \
            version 0.3.0 or earlier forbids. Unlike one from version 0.4.0, it suits Mbed TLS \
            and has no malformed names. It has the same key, so existing certificates stay valid. \
            Replace the old one on every device first. Then copy it to tls.crt in the key \
            directory, and run 'meshctl fleet apply' to renew the sites' intermediates.

            An authority that may certify any website is limited to private names, the domains of \
            the fleet file's hosts, and those of --permit.

            Example:
              meshctl site reissue-authority --permit acme.example --out new.crt
            """)

    @Option(help: "A further domain that it may certify. Repeatable.")
    var permit: [String] = []
    @Option(help: "The file to write.") var out: String
    @OptionGroup var keys: KeysOption

    func run() throws {
        let folder: KeyDirectory = try keys.folder()
        let pem: [UInt8] = try TLSAuthority.reissue(
            in: folder, adding: try NameSet(checking: permit))
        var risks: [String] = try DraftFile.risks(ofReplacing: out)
        if try TLSAuthority.constraints(in: folder) == nil {
            let domains: [String] = try X509Certificate(pem: pem).profile.names.entries
            risks.append(
                "devices with the new certificate will reject every name outside \(domains.joined(separator: " ")); add others with --permit"
            )
        }
        try Consent.require(risks)
        try DataDirectory.write(pem, to: out, mode: 0o644)
        Console.report(
            "wrote \(out); once every device trusts it, copy it to \(folder.path)/tls.crt and run 'meshctl fleet apply'"
        )
    }
}

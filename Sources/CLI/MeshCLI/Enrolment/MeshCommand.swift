// SPDX-License-Identifier: Apache-2.0

import ArgumentParser
import FoundationEssentials
import MeshCore
import MeshTrust

struct MeshCommand: ParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "mesh", abstract: "Create the keys of a new mesh.", subcommands: [Create.self])

    struct Create: ParsableCommand {
        static let configuration = CommandConfiguration(
            commandName: "create", abstract: "Create the keys of a new mesh and print its ID.",
            discussion: """
                Move the root keys out of the directory and store them offline, with different \
                people in different places. The enrol key signs tickets and stays with the \
                operator. The revoke key removes servers; give a second person copies of it and of \
                the file root.

                The key files are encrypted with a passphrase, which every command that uses them \
                prompts for. In scripts, set $MESH_PASSPHRASE_FILE to a file whose first line is \
                the passphrase. A lost passphrase cannot be recovered.

                Example:
                  meshctl mesh create acme-keys --name acme
                """)

        @Argument(help: "A new or empty directory for the keys.") var directory: String
        @Option(help: "The name of the mesh.") var name: String
        @Option(help: "The number of root keys.") var roots = 3
        @Option(help: "The number of root keys required to sign.") var threshold = 2
        @Flag(help: "Store the keys unencrypted.") var noPassphrase = false

        func validate() throws {
            guard Name.isValid(name) else {
                throw ValidationError(
                    "invalid mesh name '\(name)': use letters, digits, '.', '_' and '-'")
            }
            guard (1...RootDocument.keysMax).contains(roots), (1...roots).contains(threshold) else {
                throw ValidationError(
                    "--roots must be 1 to \(RootDocument.keysMax), and --threshold must be 1 to --roots"
                )
            }
        }

        func run() throws {
            let folder = KeyDirectory(directory)
            guard try folder.isEmpty else {
                throw Failure("\(directory) is not empty; give a new directory for the keys")
            }
            let isEncrypted = noPassphrase ? false : try Passphrase.choose()
            let root = try folder.create(mesh: name, roots: roots, threshold: UInt8(threshold))
            Console.line("\(root.meshID)")
            Console.report(
                "wrote the keys to \(directory); move root-*.key offline, because they are not needed to enrol or revoke servers"
            )
            if !isEncrypted {
                Console.report(
                    "the keys have no passphrase: anyone who copies \(directory) can enrol and revoke servers"
                )
            }
        }
    }
}

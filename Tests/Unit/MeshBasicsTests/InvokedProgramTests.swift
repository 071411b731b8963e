// SPDX-License-Identifier: Apache-2.0

import MeshProcess
import Testing

/// One executable contains both `meshd` and `meshctl`. It chooses by the name it was invoked under,
/// then by its file name. A renamed copy is `meshctl` if it has "ctl" in its name or is given a
/// subcommand. Each case is a command line, the executable's path and the expected program.
@Test(arguments: [
    ("/usr/bin/meshd peers", "/usr/bin/meshctl", "meshd"),
    ("link --help", "/usr/bin/meshctl", "meshctl"),
    ("copy --data=/srv peers", "/opt/copy", "meshctl"),
    ("copy --data /srv", "/opt/ctl/copy", "meshd"),
    ("hfctl --help", "", "meshctl"),
    ("", "", "meshd"),
])
func `the name selects the program before the arguments do`(
    line: String, executable: String, expected: String
) {
    let arguments = line.split(separator: " ").map(String.init)
    #expect(InvokedProgram(arguments: arguments, executable: executable).rawValue == expected)
}

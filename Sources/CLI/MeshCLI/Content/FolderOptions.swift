// SPDX-License-Identifier: Apache-2.0

import ArgumentParser

/// Which files of a directory go into a release.
struct FolderOptions: ParsableArguments {
    @Flag(help: "Skip symbolic links instead of failing.") var skipLinks = false
    @Flag(help: "Also publish version control data and system files, such as .git and .DS_Store.")
    var includeAll = false
    @Option(
        help: ArgumentHelp(
            "For a single-page app: the page to serve for paths that are not files.",
            valueName: "page"))
    var fallback: String?

    func excludes(_ name: String) -> Bool {
        guard !includeAll else { return false }
        return Self.names.contains(name.lowercased())
            || Self.prefixes.contains(where: name.hasPrefix)
    }

    private static let names: Set = [
        ".git", ".gitattributes", ".gitignore", ".gitkeep", ".gitmodules", ".hg", ".svn", ".bzr",
        ".ds_store", "__macosx", ".appledouble", ".fseventsd", ".spotlight-v100", ".temporaryitems",
        ".trashes", "icon\r", "thumbs.db", "ehthumbs.db", "desktop.ini", "$recycle.bin",
        "system volume information", "lost+found", ".directory", "@eadir",
    ]

    /// Resource forks of macOS, lock files of office programs, and trash directories.
    private static let prefixes = ["._", "~$", ".~lock.", ".Trash-"]
}

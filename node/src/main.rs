//! The binary `raftery-node`. Its code is in a library, because Cargo compiles a library while its dependencies are
//! still being optimised, and a binary only afterwards.

fn main() -> std::process::ExitCode {
    raftery_node::main()
}

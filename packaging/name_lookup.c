// Static programs look up names in files and DNS alone. For other sources in /etc/nsswitch.conf, glibc loads modules
// of the host, and `myhostname` crashes a static program. The call is made in C, because Rust would need `unsafe`.
#include <nss.h>

__attribute__((constructor)) static void use_no_modules(void) {
    __nss_configure_lookup("hosts", "files dns");
    __nss_configure_lookup("passwd", "files");
}

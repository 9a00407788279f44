/* Replaces raftery-node in images that fail on purpose. hack/image.sh defines MESSAGE and EXIT_CODE. */
#include <stdio.h>

int main(void) {
  fputs(MESSAGE "\n", stderr);
  return EXIT_CODE;
}

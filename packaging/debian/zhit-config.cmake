# find_package(zhit) gives the target zhit::zhit for the C and C++ headers.
include(CMakeFindDependencyMacro)
find_dependency(Threads)

if(NOT TARGET zhit::zhit)
    get_filename_component(zhit_INCLUDE_DIR "${CMAKE_CURRENT_LIST_DIR}/../../../include" ABSOLUTE)
    add_library(zhit::zhit INTERFACE IMPORTED)
    set_target_properties(zhit::zhit PROPERTIES
        INTERFACE_INCLUDE_DIRECTORIES "${zhit_INCLUDE_DIR}"
        INTERFACE_COMPILE_FEATURES cxx_std_17
        INTERFACE_LINK_LIBRARIES Threads::Threads)
endif()
